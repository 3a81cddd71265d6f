//go:build linux

package virtualengine

import (
	"regexp"
	"strings"
	"testing"
)

// comparedCommands lists commands whose status and output must be exactly those of one
// engine. They run in this order. After a ~ only the status is compared: skep
// prints more, or the text depends on the engine's version.
var comparedCommands = strings.Split(strings.TrimSpace(`
run --name xx --network none tiny:1 tiny echo hello
run --name xx --network none tiny:1 tiny echo hello
run --name yy --network none tiny:1 tiny exit 9
run --rm --network none tiny:1 nothing
run --rm --network none tiny:1 /plain.txt
run --rm --network none -w relative tiny:1 tiny id
run --rm --network none -u nobody tiny:1 tiny id
run --rm --network none --memory 5m tiny:1
run --rm --network none --memory 64m --memory-swap 32m tiny:1
run --rm --network none -v relative/path:/x tiny:1
run --rm --network none -v /x:relative tiny:1
run --rm --network none -v /x:/x:nosuch tiny:1
run --rm --network none --mount type=bind,source=/no/such/dir,target=/x tiny:1
run --rm --network none --hostname bad/name tiny:1 tiny echo
run --rm --network none --runtime nosuch tiny:1
run --rm --network none --cap-add NOSUCH tiny:1
run --rm --network none --device /dev/nosuch tiny:1
run --rm --network none --stop-signal NOSUCH tiny:1
run --rm -p 80:80 --network none tiny:1 tiny echo
run --rm --network nosuch tiny:1
run --rm --network host -p 80:80 tiny:1 tiny echo
~ run --rm --pull never --network none nosuch:1
run --rm --name bad! --network none tiny:1
run --rm --name x --network none tiny:1
run -d --name cc --network none tiny:1 tiny sleep
run -d --name dd --network none --log-driver none tiny:1 tiny echo quiet
wait dd
logs dd
logs xx
logs yy
logs nobody
logs --tail x xx
logs --since x xx
start xx
start cc
start nobody
start -a yy
stop xx
stop nobody xx
restart nobody
pause xx
pause cc
pause cc
top cc
unpause cc
unpause cc
unpause nobody
kill -s NOSUCH cc
~ kill -s 99 cc
kill -s 0 cc
~ rename xx yy
rename xx xx
rename xx bad/name
rename nobody xx
~ rename xx /
rename cc c2
rename c2 cc
update --memory 1m cc
update --cpus 99 cc
update --cpu-shares 1 cc
update --restart nosuch cc
update --memory 64m --memory-swap 64m cc
exec xx tiny echo
exec nobody tiny echo
exec cc nothing
exec cc tiny exit 3
exec cc tiny echo hello
exec -u nobody cc tiny echo
exec -w relative cc tiny echo
exec -w /no/such cc tiny id
exec -e A=1 cc tiny echo
attach xx
attach nobody
wait xx yy
wait nobody
port cc
port cc 80
port nobody
top xx
top nobody
top cc -o nosuch
diff xx
diff nobody
~ cp xx:/nosuch -
cp nobody:/x -
stats --no-stream nobody
export nobody
commit nobody
inspect nobody
inspect --type container nobody
inspect --type network nobody
inspect --type volume nobody
inspect --size --type network nobody
inspect -f {{.Nosuch}} cc
ps --filter nosuch=x
~ ps --filter status=nosuch
~ ps --filter exited=x
~ ps --filter before=nobody
~ ps --filter health=nosuch
ps --filter is-task=x
ps -q --filter name=nobody
rm cc
rm nobody
rm nobody xx
rm xx
rm -f nobody
rm -l nobody/alias
rm -fv cc
tag nosuch:1 x:1
rmi nosuch:1
~ rmi BAD
~ image inspect nosuch:1
history nosuch:1
~ save nosuch:1
images --filter nosuch=x
images --filter dangling=x
network create bridge
network create none
network create --subnet 10.0.0.0/99 lan
network rm nosuch
network connect bridge nobody
network ls --filter nosuch=x
network ls --filter type=x
volume create bad!name
volume create -o nosuch=1 data
volume inspect nosuch
volume rm nosuch
volume rm -f nosuch
volume ls --filter nosuch=x
volume ls --filter dangling=x
events --since 10 --until 5
system df --format {{.Nosuch}}
container prune -f --filter nosuch=x
container prune -f --filter until=x
image prune -f --filter nosuch=x
network prune -f --filter nosuch=x
volume prune -f --filter nosuch=x
service ls
service create tiny:1
service inspect x
node ls
node inspect self
stack ls
stack rm x
secret ls
config ls
swarm leave
swarm join-token worker
checkpoint ls nobody
~ search x
`), "\n")

var (
	longID     = regexp.MustCompile(`\b[0-9a-f]{64}\b`)
	shortID    = regexp.MustCompile(`\b[0-9a-f]{12}\b`)
	allNodes   = regexp.MustCompile(`n1, n2, n3: `)
	onNode     = regexp.MustCompile(` on node n\d`)
	psNumbers  = regexp.MustCompile(`(?m)^(root\s+)\d+(\s+)\d+(\s+)\d+(\s+)\d\d:\d\d`)
	timeOfNow  = regexp.MustCompile(`\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\S*`)
	goroutines = regexp.MustCompile(`(?m)^time="[^\n]*\n`) // log lines of the CLI itself, from its race conditions
)

// normalize removes from a command's output what differs between two runs of it, and
// what the cluster adds.
func normalize(s string) string {
	s = goroutines.ReplaceAllString(s, "")
	s = longID.ReplaceAllString(s, "<id>")
	s = shortID.ReplaceAllString(s, "<id>")
	s = allNodes.ReplaceAllString(s, "")
	// Engines word these two by their version.
	s = strings.ReplaceAll(s, "Invalid filter", "invalid filter")
	s = strings.ReplaceAll(s, "invalid value for filter 'type': must be 'builtin' or 'custom'", "invalid filter: 'type'='x'")
	s = onNode.ReplaceAllString(s, "")
	s = psNumbers.ReplaceAllString(s, "${1}<pid>")
	return timeOfNow.ReplaceAllString(s, "<time>")
}

// errorOutput returns the command's standard error. Engines name a container there
// by its ID or as the user did; skep always does the latter.
func errorOutput(r result, line string) string {
	name := line[strings.LastIndex(line, " ")+1:]
	return regexp.MustCompile(`\b`+regexp.QuoteMeta(name)+`\b`).ReplaceAllString(normalize(r.stderr), "<id>")
}

// TestSameOutputAsOneEngine runs the same commands on one engine and on skep.
func TestSameOutputAsOneEngine(t *testing.T) {
	u := newUser(t)
	one := make([]result, len(comparedCommands))
	for i, line := range comparedCommands {
		one[i] = u.onEngine("n1").docker(strings.Fields(strings.TrimPrefix(line, "~ "))...)
	}
	u.cleanUp()
	for i, line := range comparedCommands {
		line, statusOnly := strings.CutPrefix(line, "~ ")
		many := u.docker(strings.Fields(line)...)
		u.sub(line, func(u *user) {
			if one[i].code != many.code || !statusOnly && (normalize(one[i].stdout) != normalize(many.stdout) || errorOutput(one[i], line) != errorOutput(many, line)) {
				u.t.Errorf("one engine:\n%s\nskep:\n%s", one[i], many)
			}
		})
	}
}
