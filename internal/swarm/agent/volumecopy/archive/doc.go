// Package archive copies a directory tree through a stream, on Linux. It keeps owners, modes, times, symbolic and
// hard links, extended attributes, holes and special files. It does not keep inode flags, which chattr sets.
//
// The stream is safe to extract if it comes from an untrusted node. Unlike tar, it has no paths: each entry is one
// name in the directory that was opened last, and no link is followed. So no entry can reach a file outside the
// destination.
//
// A [Sender] sends a tree in several passes. The first has no 'O', 'U' and 'R' entries.
//
// Nodes of different releases exchange this format, so a change needs a new magic line:
//
//	stream   = magic entry* 'E' metadata 'K'* 'Z' checksum
//	entry    = 'D' name entry* 'E' metadata               a directory
//	         | 'N' name link metadata content             any other file
//	         | 'L' name link                              a hard link to an earlier 'N'
//	         | 'O' name entry* 'E' metadata               a directory of the previous pass
//	         | 'U' name link metadata content             the changed pieces of a regular file
//	         | 'R' name                                   a removal
//	         | 'K'                                        nothing; shows that the sender is alive
//	content  = size (length offset byte*)* 0              of a regular file; the rest are holes
//	         | target | device                            of a symbolic link, or of a special file
//	metadata = mode uid gid atime mtime count (name value)*
//
// Numbers are unsigned varints, strings have their length in front, and times are seconds and nanoseconds. link
// numbers the files with several names, and is 0 for the others. checksum is the XXH64 of all bytes before it.
//
// Clients exchange tar archives: exports, imports, and the files of a [Project].
package archive
