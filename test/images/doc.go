// Package images tests that services run the image that was asked for, on real engines and with a
// real registry that is slow, down, or has changed its password or its tags.
package images
