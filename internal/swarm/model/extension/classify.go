package extension

import (
	"regexp"
	"strconv"
	"strings"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// This file finds the cause in a text that comes without one: that of an engine, an agent or an older manager.
//
// Such texts contain names, paths and commands that users have chosen. Three rules keep those from changing the result:
//
//   - Names have no spaces. So a pattern has several words, or fixes the place of its only word.
//   - Paths and quotations may contain anything. So a match must begin before the first of them.
//   - Behind a path, only the end of the text counts, where the system's error stands. The patterns of texts that end
//     with a path come first.

// pattern recognizes one kind of cause. The group of its expression, if it has one, is the subject.
type pattern struct {
	kind       swarmv1.Cause_Kind
	reason     Reason // of a task that has failed with this kind; see FailureReason for ""
	expression *regexp.Regexp
}

func words(expression string) *regexp.Regexp { return regexp.MustCompile("(?is)" + expression) }

const (
	exit = `^` + prefixExit + ` \(-?\d+\)`
	// atEnd allows for the kind of error that containerd appends.
	atEnd = `(?:: unknown)?\s*$`
	// pull begins the error of a request to a registry, and answer precedes the words of the registry.
	pull   = `(?:\w+ "?https?://\S+/v2/|failed to resolve reference |error from registry|error pulling image )`
	answer = `(?:^|from daemon: |` + pull + `.*: )`
)

var (
	pathOrQuote = words(`\s[/"']|$`)
	exitCode    = words(`^` + prefixExit + ` \((-?\d+)\)`)
	nodeCount   = words(`(\d+) node`)
)

// managerPatterns are for the errors of pending tasks. The first match counts.
var managerPatterns = []pattern{
	{swarmv1.Cause_NO_SUITABLE_NODE, "", words(`^` + prefixNoNode)},
	{swarmv1.Cause_WAITS_FOR_VOLUME, "", words(`^` + prefixVolumeWait)},
	{swarmv1.Cause_WAITS_FOR_NODE, "", words(`^` + prefixWaitsFor + `node `)},
	{swarmv1.Cause_WAITS_FOR_SERVICE, "", words(`^` + prefixWaitsFor)},
	{swarmv1.Cause_VOLUME_BUSY, "", words(`^` + prefixVolumeBusy)},
	{swarmv1.Cause_PORT_PUBLISHED, "", words(`port (\S+) is published by service `)},
	{swarmv1.Cause_NETWORK_FULL, "", words(prefixFull + `(\S+)`)},
	{swarmv1.Cause_ADDRESS_TAKEN, "", words(`^address (\S+) is in use `)},
	{swarmv1.Cause_NETWORK_FAILED, "", words(`^(?:network|service|address) `)},
}

// nodePatterns are for the errors of agents, engines and registries. The first match counts: errors about ports also
// mention networks, and errors about mounts the container's process.
var nodePatterns = []pattern{
	{swarmv1.Cause_NOT_HEALTHY_YET, "", words(`^` + prefixCheckFails)},
	{swarmv1.Cause_VOLUME_BUSY, "", words(`^` + prefixVolumeBusy)},
	{swarmv1.Cause_ENGINE_STOPPED, "", words(MessageEngineStopped + `$`)},
	{swarmv1.Cause_UNHEALTHY, reasonHealth, words(MessageUnhealthy + `$`)},
	{swarmv1.Cause_OUT_OF_MEMORY, reasonMemory, words(exit + `: out of memory$`)},
	{swarmv1.Cause_EXITED, reasonExit, words(exit + `(?:: (.*))?`)},
	{swarmv1.Cause_NO_CONNECTIONS, reasonHealth, words(`^the task ` + phraseNoConnections)},

	{swarmv1.Cause_COMMAND_FAILED, reasonCommand, words(`unable to find (?:user|group) `)},
	{swarmv1.Cause_BIND_SOURCE_MISSING, reasonMount, words(`(?:type "bind": |^)bind source path does not exist:? ?(.*)`)},
	{swarmv1.Cause_MOUNT_FAILED, reasonMount, words(phraseVolumeRefused + `(.*?): |invalid mount config`)},
	{swarmv1.Cause_DISK_FULL, "", words(`^.*no space left on device` + atEnd)},
	{swarmv1.Cause_MOUNT_FAILED, reasonMount, words(`(?:error|while|:) mounting |to mount |up volume plugin `)},
	{swarmv1.Cause_WRONG_ARCHITECTURE, reasonCommand, words(`^.*exec format error` + atEnd)},
	{swarmv1.Cause_COMMAND_NOT_FOUND, reasonCommand, words(`^.*executable file not found in \S+` + atEnd)},
	{swarmv1.Cause_COMMAND_FAILED, reasonCommand, words(`start(?:ing)? container process`)},

	{swarmv1.Cause_PORT_ALLOCATED, reasonPort, words(`(?::(\d+) failed: )?port is already allocated`)},
	{swarmv1.Cause_ADDRESS_IN_USE, reasonPort, words(`(?:(?:\.\d+|\]):(\d+)\S* (?:bind: )?)?address already in use`)},

	{swarmv1.Cause_DISK_FULL, "", words(`^(?:failed to (?:register|extract|copy)|write /).*no space left on device`)},
	{swarmv1.Cause_IMAGE_MISSING, reasonImage, words(`no such image`)},
	{swarmv1.Cause_TAG_UNKNOWN, reasonImage, words(`(?:` + answer + `|: )manifest unknown`)},
	{swarmv1.Cause_PULL_DENIED, reasonImage, words(answer + `?(?:pull access|access to the resource is) denied`)},
	{swarmv1.Cause_PULL_UNAUTHORIZED, reasonImage, words(answer + `(?:401 )?unauthorized(?:: |;|$)`)},
	{swarmv1.Cause_PULL_UNAUTHORIZED, reasonImage, words(`^.*; if the image needs a login, .*--registry-config(?:;|$)`)}, // see LoginRefusedError
	{swarmv1.Cause_PULL_RATE_LIMITED, reasonImage, words(answer + `(?:toomanyrequests(?:: |;|$)|[\w ]*pull rate limit)`)},
	{swarmv1.Cause_PULL_FAILED, reasonImage, words(pull + `|` + phrasePull + `|manifest for |^the registry `)},

	{swarmv1.Cause_SECRET_MISSING, "", words(`received the secret ([^\s:]+)|unable to get secret`)},
	{swarmv1.Cause_NETWORK_FAILED, reasonNetwork, words(`(?:^|: )network |up container networking`)},
	{swarmv1.Cause_NETWORK_FAILED, reasonNetwork, words(` (?:the|to|in|on|of|such|to get|find|connectivity) network[ :]`)},
}

// classify returns the cause in a status that a manager or a node has written, or nil.
func classify(state swarmv1.TaskState, message, err string) *swarmv1.Cause {
	switch {
	case state == swarmv1.TaskState_REJECTED && message == MessageEvicted:
		return &swarmv1.Cause{Kind: swarmv1.Cause_EVICTED}
	case state != swarmv1.TaskState_PENDING || err == "":
		return classifyReport(state, message, err)
	}
	cause := firstMatch(managerPatterns, err)
	for part := range strings.SplitSeq(err, "; ") {
		for kind, text := range refusals {
			if cause.Kind == swarmv1.Cause_NO_SUITABLE_NODE && strings.Contains(part, text) {
				cause.Refusals = append(cause.Refusals, &swarmv1.Cause_Refusal{Kind: kind, Nodes: numberIn(part, nodeCount)})
			}
		}
	}
	return cause
}

// classifyReport returns the cause in a status that a node has written. A rejected task always gets a cause, so that
// CauseOf never takes a node's message for that of an eviction.
func classifyReport(state swarmv1.TaskState, message, err string) *swarmv1.Cause {
	isAwaited := state == swarmv1.TaskState_RUNNING && message == Awaited.Message()
	var cause *swarmv1.Cause
	switch {
	case isNotice(err):
		cause = &swarmv1.Cause{ImageNotice: strings.HasPrefix(err, prefixImageNotice), DataNotice: DataNotices(err) != nil}
	case err != "", isAwaited, state == swarmv1.TaskState_REJECTED:
		cause = firstMatch(nodePatterns, err)
	}
	if isAwaited {
		cause.Kind = swarmv1.Cause_NOT_LISTENING_YET
	}
	return cause
}

func firstMatch(patterns []pattern, text string) *swarmv1.Cause {
	limit := pathOrQuote.FindStringIndex(text)[0]
	for _, p := range patterns {
		if match := p.expression.FindStringSubmatchIndex(text); match != nil && match[0] <= limit {
			subject := p.expression.ExpandString(nil, "$1", text, match)
			return &swarmv1.Cause{Kind: p.kind, Subject: string(subject), ExitCode: numberIn(text, exitCode)}
		}
	}
	return &swarmv1.Cause{Kind: swarmv1.Cause_OTHER}
}

// numberIn returns the number that the group of an expression matches, or 0.
func numberIn(text string, expression *regexp.Regexp) int32 {
	digits := expression.ExpandString(nil, "$1", text, expression.FindStringSubmatchIndex(text))
	number, _ := strconv.ParseInt(string(digits), 10, 32)
	return int32(number)
}
