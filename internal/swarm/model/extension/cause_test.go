package extension_test

import (
	"encoding/json"
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/extension"
)

const (
	pending  = swarmv1.TaskState_PENDING
	rejected = swarmv1.TaskState_REJECTED
)

// shown returns a cause as the API shows it, without quotes.
func shown(t *testing.T, cause *swarmv1.Cause) string {
	t.Helper()
	data, err := json.Marshal(cause)
	if err != nil {
		t.Fatal(err)
	}
	return strings.ReplaceAll(string(data), `"`, "")
}

// The texts are those of commit 08d4fdfa, which stores no causes, and of Docker's swarm mode.
func TestCauseOf_readsStatusesOfTheLastRelease(t *testing.T) {
	const stopped = "the container has ended before a restart of its engine, which may have stopped it"
	for _, c := range []struct{ state, message, err, want string }{
		{"pending", "pending task scheduling", "", "null"},
		{"pending", "", "no suitable node", "{Kind:NO_SUITABLE_NODE}"},
		{"pending", "", "no suitable node (insufficient resources on 12 nodes; 1 node not available for new tasks)",
			"{Kind:NO_SUITABLE_NODE,Refusals:[{Kind:INSUFFICIENT_RESOURCES,Nodes:12},{Kind:NODES_UNAVAILABLE,Nodes:1}]}"},
		{"pending", "", "no suitable node (max replicas per node limit exceed)", "{Kind:NO_SUITABLE_NODE,Refusals:[{Kind:MAX_REPLICAS_PER_NODE}]}"},
		{"pending", "", "waits for the volume db on n2, which cannot run the task (insufficient resources); make room", "{Kind:WAITS_FOR_VOLUME}"},
		{"pending", "", "service b has no addresses yet: all addresses of network small are in use (10.1.0.0/29)", "{Kind:NETWORK_FULL,Subject:small}"},
		{"pending", "", "address 10.0.0.5 is in use in network back", "{Kind:ADDRESS_TAKEN,Subject:10.0.0.5}"},
		{"rejected", "assigned node no longer meets constraints", "assigned node no longer meets constraints", "{Kind:EVICTED}"},
		{"rejected", "", `invalid mount config for type "bind": bind source path does not exist: /srv/manifests`, "{Kind:BIND_SOURCE_MISSING,Subject:/srv/manifests}"},
		{"ready", "", "waits until task db.1.x has stopped writing to the volume db", "{Kind:VOLUME_BUSY}"},
		{"starting", "", `its health check has not passed yet: status 1, output ""`, "{Kind:NOT_HEALTHY_YET}"},
		{"running", "started and ready", "", "null"},
		{"running", "started, but takes no connections on its ports yet", "", "{Kind:NOT_LISTENING_YET}"},
		{"running", "started", "uses a local image in place of the registry's: unauthorized. Also: data warning: x", "{ImageNotice:true,DataNotice:true}"},
		{"failed", "", "task: non-zero exit (-1)", "{Kind:EXITED,ExitCode:-1}"},
		{"failed", "", "task: non-zero exit (137): out of memory", "{Kind:OUT_OF_MEMORY,ExitCode:137}"},
		{"failed", "", "task: non-zero exit (137): dockerexec: unhealthy container", "{Kind:UNHEALTHY,ExitCode:137}"},
		{"failed", "", "task: non-zero exit (255): " + stopped, "{Kind:ENGINE_STOPPED,ExitCode:255}"},
		{"failed", "", stopped, "{Kind:ENGINE_STOPPED}"},
		{"failed", "", "Bind for 0.0.0.0:8099 failed: port is already allocated", "{Kind:PORT_ALLOCATED,Subject:8099}"},
		{"failed", "", "failed to bind host port for 0.0.0.0:81:172.17.0.2:80/tcp: address already in use", "{Kind:ADDRESS_IN_USE,Subject:81}"},
		{"failed", "", "listen tcp6 [::]:81: bind: address already in use", "{Kind:ADDRESS_IN_USE,Subject:81}"},
	} {
		state := swarmv1.TaskState(swarmv1.TaskState_value[strings.ToUpper(c.state)])
		if got := shown(t, extension.CauseOf(&swarmv1.TaskStatus{State: state, Message: c.message, Err: c.err})); got != c.want {
			t.Errorf("a manager reads %q as %s, want %s", c.err, got, c.want)
		}
		sent, _ := json.Marshal(map[string]any{"Status": map[string]string{"State": c.state, "Message": c.message, "Err": c.err}})
		var task extension.Task
		if err := json.Unmarshal(sent, &task); err != nil || shown(t, task.Cause) != c.want {
			t.Errorf("a client reads %q as %v (%v), want %s", c.err, task.Cause, err, c.want)
		}
	}
}

func TestWaits_keepTheWordsThatOlderReleasesRead(t *testing.T) {
	for want, err := range map[string]error{
		"no suitable node":                                  extension.NoNodeWait("", ""),
		"no suitable node (why)":                            extension.NoNodeWait("why", ""),
		"waits for job network to complete":                 extension.ServiceWait("job %s to complete", "network"),
		"waits for node n1 to report which tasks still run": extension.NodeWait("n1", "id"),
		"waits for the volume db on n1":                     extension.VolumeWait("db", "id", "db on n1"),
		"waits until it has moved":                          extension.VolumeBusyWait("db", "it has moved"),
		"port 80/tcp is published by service web":           extension.PortPublishedError("80/tcp", "web"),
		"address 10.0.0.5 is in use in network back":        extension.AddressTakenError("10.0.0.5", "back"),
	} {
		wait, _ := errors.AsType[extension.Wait](err)
		read := extension.CauseOf(&swarmv1.TaskStatus{State: pending, Err: want})
		if wait.Text != want || read.GetKind() != wait.Cause.GetKind() {
			t.Errorf("got %q with %v, want %q with %v", wait.Text, wait.Cause, want, read)
		}
	}
}

func TestCauseOf_isNotChangedByNamesPathsOrOutput(t *testing.T) {
	const start = "starting container failed: OCI runtime create failed: unable to start container process: "
	// NAME stands for a name, and TEXT for anything.
	texts := map[string]swarmv1.Cause_Kind{
		`invalid mount config for type "bind": bind source path does not exist: /srv/TEXT`:                  swarmv1.Cause_BIND_SOURCE_MISSING,
		`create NAME: error looking up volume plugin NAME: plugin "NAME" not found`:                         swarmv1.Cause_MOUNT_FAILED,
		`error while mounting volume '/x/NAME': failed to mount local volume: mount :/TEXT: no such device`: swarmv1.Cause_MOUNT_FAILED,
		start + `error mounting "/TEXT" to rootfs at "/TEXT": not a directory: unknown`:                     swarmv1.Cause_MOUNT_FAILED,
		start + `exec: "TEXT": executable file not found in $PATH: unknown`:                                 swarmv1.Cause_COMMAND_NOT_FOUND,
		start + `exec: "/TEXT": stat /TEXT: no such file or directory`:                                      swarmv1.Cause_COMMAND_FAILED,
		start + `exec /TEXT: exec format error`:                                                             swarmv1.Cause_WRONG_ARCHITECTURE,
		`unable to find user TEXT: no matching entries in passwd file`:                                      swarmv1.Cause_COMMAND_FAILED,
		`failed to register layer: write /TEXT: no space left on device`:                                    swarmv1.Cause_DISK_FULL,
		`Cannot mkdir: /TEXT is not a directory`:                                                            swarmv1.Cause_OTHER,
		`No such container: NAME`:                                                                           swarmv1.Cause_OTHER,
		`get NAME: no such volume`:                                                                          swarmv1.Cause_OTHER,
		`No such image: NAME/v2/NAME:1`:                                                                     swarmv1.Cause_IMAGE_MISSING,
		`manifest for NAME:1 not found: manifest unknown: manifest unknown`:                                 swarmv1.Cause_TAG_UNKNOWN,
		`pull access denied for NAME, repository does not exist or may require 'docker login'`:              swarmv1.Cause_PULL_DENIED,
		`failed to resolve reference "r/NAME:1": pull access denied, repository does not exist`:             swarmv1.Cause_PULL_DENIED,
		`failed to resolve reference "NAME:5000/NAME:1": NAME:5000/NAME:1: not found`:                       swarmv1.Cause_PULL_FAILED,
		`Head "https://r/v2/NAME/manifests/1": unauthorized: incorrect username or password`:                swarmv1.Cause_PULL_UNAUTHORIZED,
		`Get "https://NAME/v2/": dial tcp: lookup NAME: no such host`:                                       swarmv1.Cause_PULL_FAILED,
		`toomanyrequests: You have reached your pull rate limit`:                                            swarmv1.Cause_PULL_RATE_LIMITED,
		`on endpoint NAME.1.x (cf): Bind for 0.0.0.0:80 failed: port is already allocated`:                  swarmv1.Cause_PORT_ALLOCATED,
		`network NAME: it has no VXLAN ID yet`:                                                              swarmv1.Cause_NETWORK_FAILED,
		`this node has not received the secret NAME: check that it still exists`:                            swarmv1.Cause_SECRET_MISSING,

		extension.LoginRefusedError(errors.New(`Head "https://r/v2/NAME": denied`), "NAME").Error(): swarmv1.Cause_PULL_UNAUTHORIZED,
		extension.PullStalledError("NAME", time.Minute).Error():                                     swarmv1.Cause_PULL_FAILED,
		extension.VolumeRefusedError("/TEXT", "it is gone").Error():                                 swarmv1.Cause_MOUNT_FAILED,
		extension.CheckFailsMessage(1, "TEXT"):                                                      swarmv1.Cause_NOT_HEALTHY_YET,
		extension.ExitMessage(1, "open /TEXT"):                                                      swarmv1.Cause_EXITED,
	}
	names := strings.Fields("app manifest manifests network unauthorized toomanyrequests unhealthy mounting mount v2")
	anything := []string{"v2/", "out of memory", extension.MessageUnhealthy, extension.MessageEngineStopped}
	for text := range texts {
		anything = append(anything, text)
	}
	for text, want := range texts {
		for i, chosen := range append(anything, names...) {
			err := strings.NewReplacer("NAME", names[i%len(names)], "TEXT", chosen).Replace(text)
			if got := extension.CauseOf(&swarmv1.TaskStatus{State: rejected, Err: err}).GetKind(); got != want {
				t.Errorf("%s: got %s, want %s", err, got, want)
			}
		}
	}
}

func TestCauseOf_ignoresACauseThatWasStoredForAnotherText(t *testing.T) {
	s := &swarmv1.TaskStatus{State: pending, Err: "words that no pattern knows"}
	extension.SetCause(s, &swarmv1.Cause{Kind: swarmv1.Cause_WAITS_FOR_VOLUME})
	if !extension.LacksVolume(s) {
		t.Error("the stored cause is not used")
	}
	s.Err = "no suitable node"
	if !extension.Unschedulable(s) {
		t.Errorf("after an older leader has changed the text, the cause is %v", extension.CauseOf(s))
	}
}

func TestSetReportedCause_letsNoNodeClaimACauseOfManagers(t *testing.T) {
	for _, err := range []string{"", extension.MessageEvicted, "no suitable node", "waits for the volume db"} {
		s := &swarmv1.TaskStatus{State: rejected, Message: extension.MessageEvicted, Err: err}
		extension.SetCause(s, &swarmv1.Cause{Kind: swarmv1.Cause_EVICTED})
		evicted := &swarmv1.Task{Status: swarmv1.Shallow(s)}
		extension.SetReportedCause(s, &swarmv1.Task{})
		if got := extension.CauseOf(s).GetKind(); got != swarmv1.Cause_OTHER {
			t.Errorf("%q has the cause %s", err, got)
		}
		if extension.SetReportedCause(s, evicted); !extension.Evicted(s) {
			t.Error("a node that repeats an eviction makes it a failure")
		}
	}
}

func TestTask_takesTheCauseOfANewerManager(t *testing.T) {
	const sent = `{"Status":{"State":"pending","Err":"no suitable node"},"Cause":{"Kind":"LATER","Later":1,"Subject":"db"}}`
	var task extension.Task
	if err := json.Unmarshal([]byte(sent), &task); err != nil || shown(t, task.Cause) != "{Subject:db}" {
		t.Errorf("got %v, %v", task.Cause, err)
	}
}

func TestKinds_areDocumented(t *testing.T) {
	page, err := os.ReadFile("../../../../docs/reference/api.md")
	if err != nil {
		t.Fatal(err)
	}
	for name, number := range swarmv1.Cause_Kind_value {
		if number != 0 && !strings.Contains(string(page), "`"+name+"`") {
			t.Errorf("docs/reference/api.md lacks the kind %s", name)
		}
	}
}
