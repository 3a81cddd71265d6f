# The demo on simulated engines: skep manage places single containers. Sourced by demo.sh.

tour_simulated() {
	local lost
	run docker version --format 'client {{.Client.Version}}, server {{.Server.Version}}'
	run docker info --format '{{.Containers}} containers, {{.Images}} images, {{.NCPU}} processors, {{index .SystemStatus 3}}'

	say "Containers: spread, on a rack, beside another, two with one port, and one in the foreground"
	for i in 1 2 3; do run docker run -d --name "web$i" busybox sleep infinity; done
	run docker run -d --name front -e constraint:rack==a -p 8080:80 busybox sleep infinity
	run docker run -d --name front2 -e constraint:rack==a -p 8080:80 busybox sleep infinity
	run docker run -d --name side -e affinity:container==front busybox sleep infinity
	run docker run --rm busybox true
	run docker ps

	say "No rack d, and skep says so"
	refused docker run -d -e constraint:rack==d busybox sleep infinity

	say "Commands find the engine by themselves"
	run docker logs web2
	run docker inspect --format '{{.Name}} is on {{.Node.Name}}' web1 web2 web3 front front2 side
	# Until the next second: events of the current second would be missing.
	run docker events --since 1h --until=-1s --filter event=start --filter container=front \
		--format '{{.Actor.Attributes.name}} {{.Action}} on {{index .Actor.Attributes "node.name"}}'

	say "What a simulated engine cannot do, it refuses"
	refused docker exec web3 hostname

	lost=$(docker inspect --format '{{.Node.Name}}' web1)
	say "The power of one engine fails: that of $lost, with web1"
	run bin/engines crash "$RUN" "$lost"
	retry 60 shows Status Unhealthy 1
	status -A 7 "^ $lost "
	run docker ps -a --filter name=web

	say "And comes back, with its containers"
	run bin/engines start "$RUN" "$lost"
	retry 60 shows Status Healthy $SIMULATED
	run docker start web1
	run docker ps --filter name=web
}
