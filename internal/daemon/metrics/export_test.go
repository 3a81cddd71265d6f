package metrics

// MaxScrapes is the number of concurrent scrapes.
const MaxScrapes = maxScrapes
