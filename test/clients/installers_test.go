//go:build linux

package clients

// The steps of this file replay the Docker commands of Dokploy (772b76821) and CapRover (c352c97)
// with the test image. Neither program is run.

// installerFunctions are shell functions. `task SERVICE` prints the ID of a running container of a
// service. `inside CONTAINER ARGS` runs docker on the socket that a container of n1 has mounted.
const installerFunctions = `
task() { await '^[0-9a-f]{12}$' docker ps -q -f "label=com.docker.swarm.service.name=$1" -f status=running; }
inside() {
	pid=$(docker inspect -f '{{.State.Pid}}' "$1") && shift &&
		on n1 docker -H "unix:///proc/$pid/root/var/run/docker.sock" "$@"
}
`

const (
	createService = `docker service create -d --no-resolve-image `
	mountSocket   = `--mount type=bind,source=/var/run/docker.sock,target=/var/run/docker.sock `
	// listNodes prints each node with the version of its skep.
	listNodes = `node inspect -f '{{.Description.Hostname}} {{index .Description.Engine.Labels "skep"}}' n1 n2`
	skepNodes = `^n1 \S+\nn2 \S+\n$`
)

// leaveSwarm ends the swarm of an installer.
var leaveSwarm = step{"leave the swarm", onWorker + `swarm leave && docker swarm leave --force`, ``}

var dokploy = withInstallerFunctions([]step{
	{"replace the swarm", `docker swarm init --advertise-addr eth0 && docker swarm leave --force &&
		docker swarm init --advertise-addr 10.99.0.11`, ``},
	{"add a server", joinWorker + ` >/dev/null && await 'n2 .' docker ` + listNodes, skepNodes},
	{"create the network and a secret", `docker network create --driver overlay --attachable dokploy-network &&
		echo s3cret | docker secret create dokploy_postgres_password -`, ``},
	{"create the services", `on n1 sh -c 'mkdir -p /etc/dokploy && echo entryPoints: >/etc/dokploy/traefik.yml' &&
		` + createService + `--name dokploy-postgres --constraint node.role==manager --network dokploy-network \
			--secret source=dokploy_postgres_password,target=/run/secrets/postgres_password \
			--mount type=volume,source=dokploy-postgres,target=/var/lib/postgresql/data "$IMAGE" tiny serve &&
		` + createService + `--name dokploy --constraint node.role==manager --network dokploy-network \
			` + mountSocket + `--mount type=bind,source=/etc/dokploy,target=/etc/dokploy \
			--publish published=3000,target=80,mode=host --update-parallelism 1 --update-order stop-first \
			"$IMAGE" tiny serve`, ``},
	{"run the proxy with a file of this machine", `docker run -d --name dokploy-traefik --restart always \
			-v /etc/dokploy/traefik.yml:/etc/traefik/traefik.yml -v /var/run/docker.sock:/var/run/docker.sock:ro \
			-p 80:80/tcp -p 443:443/tcp -p 443:443/udp "$IMAGE" tiny serve >/dev/null &&
		docker network connect dokploy-network dokploy-traefik &&
		docker exec dokploy-traefik tiny cat /etc/traefik/traefik.yml`, `^entryPoints:\n$`},
	{"see the swarm from the proxy", `inside dokploy-traefik service ls --format '{{.Name}}'`,
		`^dokploy\ndokploy-postgres\n$`},
	{"reach the services", `await hello docker exec dokploy-traefik tiny get http://dokploy-postgres/ &&
		await hello on hub "$T/root/bin/tiny" get http://10.99.0.11:3000/ &&
		docker exec "$(task dokploy-postgres)" tiny cat /run/secrets/postgres_password`, `s3cret\n$`},
	{"deploy to the worker through the mounted socket", `inside "$(task dokploy)" service create -d --no-resolve-image \
			--name app --hostname app --constraint node.role==worker --network dokploy-network "$IMAGE" tiny serve &&
		await hello docker exec dokploy-traefik tiny get http://app/`, `hello from app\n$`},
	{"see only this machine's containers, as with Docker",
		`inside "$(task dokploy)" ps --format '{{.Label "com.docker.swarm.service.name"}}' | grep . | sort`,
		`^dokploy\ndokploy-postgres\n$`},
	{"find and enter the worker's task with skep.socket=cluster", `
		docker service update -d --no-resolve-image --container-label-add skep.socket=cluster dokploy &&
		panel=$(await . docker ps -q -f label=skep.socket=cluster -f status=running) &&
		app=$(inside "$panel" ps -q -f label=com.docker.swarm.service.name=app) && inside "$panel" exec "$app" tiny id`,
		`host=app `},
	{"remove", `docker rm -f dokploy-traefik && docker service rm app dokploy dokploy-postgres`, ``},
	leaveSwarm,
})

// caprover requests the version of the API that CapRover has pinned.
var caprover = withInstallerFunctions([]step{
	{"create the swarm from the installer's container", pinAPI + `
		docker run -d --name captain-installer -v /var/run/docker.sock:/var/run/docker.sock \
			"$IMAGE" tiny sleep >/dev/null &&
		inside captain-installer swarm init --advertise-addr 10.99.0.11:2377 --listen-addr 0.0.0.0:2377 >/dev/null &&
		inside captain-installer version -f '{{.Client.APIVersion}} {{range .Server.Components}}{{.Name}} {{end}}'`,
		`^1\.44 .*skep`},
	{"create the service of CapRover", pinAPI + `on n1 mkdir -p /etc/captain &&
		inside captain-installer service create -d --no-resolve-image --name captain-captain \
			--constraint "node.id==$(inside captain-installer info -f '{{.Swarm.NodeID}}')" -p 3000:80 \
			` + mountSocket + `--mount type=bind,source=/etc/captain,target=/captain "$IMAGE" tiny serve &&
		docker rm -f captain-installer`, ``},
	{"let the service add a network and a secret to itself", pinAPI + `captain=$(task captain-captain) &&
		inside "$captain" network create -d overlay --attachable captain-overlay-network &&
		echo salt | inside "$captain" secret create captain-salt - &&
		inside "$captain" service update -d --no-resolve-image --network-add captain-overlay-network \
			--secret-add captain-salt captain-captain &&
		salt() { docker exec "$(task captain-captain)" tiny cat /run/secrets/captain-salt; } &&
		await '^salt$' salt`, ``},
	{"add a node", pinAPI + joinWorker + ` >/dev/null && await 'n2 .' inside "$(task captain-captain)" ` + listNodes,
		skepNodes},
	{"build an app and run it on the new node", pinAPI + `captain=$(task captain-captain) &&
		printf 'FROM %s\nCMD ["tiny", "serve"]\n' "$IMAGE" |
			DOCKER_BUILDKIT=0 inside "$captain" build -q -t img-captain-app:1 - &&
		inside "$captain" service create -d --no-resolve-image --name srv-captain--app --hostname app \
			--network captain-overlay-network --constraint node.hostname==n2 img-captain-app:1 &&
		await hello inside "$captain" exec "$captain" tiny get http://srv-captain--app/`, `hello from app\n$`},
	{"read its tasks and logs", pinAPI + `captain=$(task captain-captain) &&
		inside "$captain" service ps --format '{{.Node}}' -f desired-state=running srv-captain--app &&
		inside "$captain" service logs --raw srv-captain--app`, `^n2\nserving on :80\n$`},
	{"remove", `docker service rm srv-captain--app captain-captain`, ``},
	leaveSwarm,
})

const pinAPI = "export DOCKER_API_VERSION=1.44\n"

// withInstallerFunctions defines installerFunctions in each step.
func withInstallerFunctions(steps []step) []step {
	for i := range steps {
		steps[i].run = installerFunctions + steps[i].run
	}
	return steps
}
