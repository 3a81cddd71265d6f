package swarmapi

import "math/rand/v2"

// randomName returns a random name for a service that was created without one.
func randomName() string {
	how := [...]string{
		"amber", "ancient", "basking", "bold", "brisk", "bright", "busy", "buzzing", "calm", "careful", "cheerful", "clever",
		"curious", "dancing", "drowsy", "eager", "early", "fearless", "gentle", "gifted", "glowing", "golden", "happy", "humming",
		"idle", "jolly", "keen", "kind", "lively", "lucky", "merry", "mighty", "nimble", "patient", "playful", "proud",
		"quick", "quiet", "restless", "silent", "sleepy", "steady", "sunny", "swift", "tireless", "wandering", "warm", "wild",
	}
	who := [...]string{
		"aster", "bee", "borage", "bramble", "broom", "bumblebee", "clover", "comb", "crocus", "daisy", "drone", "fennel",
		"forager", "foxglove", "heather", "hive", "honey", "ivy", "keeper", "larch", "lavender", "lilac", "linden", "lupin",
		"maple", "marigold", "meadow", "mint", "nectar", "orchard", "pollen", "poppy", "queen", "rosemary", "sage", "scout",
		"sorrel", "sunflower", "swarm", "thistle", "thyme", "vetch", "violet", "wax", "willow", "worker", "yarrow", "zinnia",
	}
	return how[rand.IntN(len(how))] + "_" + who[rand.IntN(len(who))]
}
