package engine

import (
	"bytes"
	"fmt"
	"runtime"
	"testing"
	"time"
)

// taskJSON returns the list entry and the start event of the i-th task's container. A service has 50 tasks.
func taskJSON(i int) (entry, event string) {
	service := fmt.Sprintf("shop_web-%d", i/50)
	name := fmt.Sprintf("%s.%d.%025x", service, i%50+1, i)
	labels := fmt.Sprintf(`"com.docker.swarm.node.id":"n%024x","com.docker.swarm.service.id":"s%024x",`+
		`"com.docker.swarm.service.name":%q,"com.docker.swarm.task":"","com.docker.swarm.task.id":"%025x",`+
		`"com.docker.swarm.task.name":%q,"skep.task":"%025[4]x"`, i%1000, i/50, service, i, name)
	entry = fmt.Sprintf(`{"Id":"c%063x","Names":["/%s"],"Image":"registry.example.com/team/web:1.2",`+
		`"ImageID":"sha256:%064x","Command":"/web --listen :80","Created":%d,"Ports":[],"Labels":{%s},`+
		`"State":"running","Status":"Up 1 second","HostConfig":{"NetworkMode":"shop"},`+
		`"NetworkSettings":{"Networks":{"shop":{"IPAMConfig":{"IPv4Address":"10.0.%[6]d.%[7]d"},"Links":null,`+
		`"Aliases":null,"MacAddress":"02:42:0a:00:%02[6]x:%02[7]x","DriverOpts":null,"GwPriority":0,`+
		`"NetworkID":"%064[8]x","EndpointID":"e%063[1]x","Gateway":"","IPAddress":"10.0.%[6]d.%[7]d",`+
		`"IPPrefixLen":16,"IPv6Gateway":"","GlobalIPv6Address":"","GlobalIPv6PrefixLen":0,"DNSNames":null}}},`+
		`"Mounts":[]}`, i, name, i/50, 1700000000+i, labels, i/250, i%250, i+7)
	event = fmt.Sprintf(`{"Type":"container","Action":"start","Actor":{"ID":"c%063x","Attributes":{%s,`+
		`"image":"registry.example.com/team/web:1.2","name":%q}},"scope":"local","time":1700000000,`+
		`"timeNano":1700000000%09[1]d}`, i, labels, name)
	return entry, event
}

func liveHeap() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// A manager reads the containers of 2,000 tasks that have just started.
func BenchmarkTaskContainers(b *testing.B) {
	const n = 2000
	entries := make([][]byte, n)
	for i := range entries {
		entry, _ := taskJSON(i)
		entries[i] = []byte("[" + entry + "]")
	}
	for b.Loop() {
		e := newTestEngine(b)
		before := liveHeap()
		table := newContainerTable(func(_, _ []*Container) {})
		for _, entry := range entries {
			list, err := e.readList(entry)
			if err != nil {
				b.Fatal(err)
			}
			e.tasks.new = map[string]newTask{list[0].id: {started: time.Now()}}
			c, err := e.complete(b.Context(), list[0])
			if err != nil {
				b.Fatal(err)
			}
			table.put(0, []*Container{c}, nil)
		}
		b.ReportMetric(float64(liveHeap()-before)/n, "B-live/task")
		runtime.KeepAlive(table)
		runtime.KeepAlive(e)
	}
}

// A manager reads the events of an engine's 50 tasks, three for each.
func BenchmarkTaskEvents(b *testing.B) {
	var stream bytes.Buffer
	for i := range 150 {
		_, event := taskJSON(i)
		stream.WriteString(event + "\n")
	}
	for b.Loop() {
		log := newEventLog(time.Time{})
		each := func(ev Event) { log.first(&ev) }
		_ = readEvents(bytes.NewReader(stream.Bytes()), each, func(err error) { b.Fatal(err) }) // returns io.EOF
	}
}
