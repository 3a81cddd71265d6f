// Package imagegc tests the removal of images, and the warning about a full disk, on a real engine with a
// small file system.
package imagegc
