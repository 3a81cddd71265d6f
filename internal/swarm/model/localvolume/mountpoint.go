package localvolume

// CopiesName is the directory at the top of a mount point in which a node stages new data and keeps older copies. For all
// other paths, those are beside the path. The directory is no part of the data.
const CopiesName = ".skep-copies"

// IncomingName is a directory in CopiesName. It exists while the mount point has only a part of its new data, and has
// the rest.
const IncomingName = "incoming"
