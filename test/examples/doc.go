// Package examples deploys the folders of examples/ on three real managers, as their READMEs say.
//
// A lab reaches no registry, so testdata/images.sh makes images of the same names from the programs of this machine.
// The tests do not cover a Dockerfile's apt-get, or certificates from Let's Encrypt.
package examples
