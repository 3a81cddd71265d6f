# Begins each script that changes the machine.
#
# The output goes to a log, so a script runs to its end even if the connection is lost. The lock lets a repeated run wait
# for that end. If the script fails, the last lines of the log are its error.
log=/var/log/skep-install.log
exec 3>&2 9>/run/skep-install.lock
flock 9
exec >$log 2>&1
trap '[ $? = 0 ] || tail -n 12 $log >&3' EXIT

# needrestart could restart the engine, and with it the containers.
export DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1

# retry repeats a command for five minutes while its lock is taken. A new machine often updates itself at first.
retry() {
	tries=0
	until output=$("$@" 2>&1); do
		echo "$output"
		tries=$((tries + 1))
		case $output in *"Could not get lock"* | *"locked by another process"*) ;; *) return 1 ;; esac
		[ $tries -lt 60 ] || return 1
		sleep 5
	done
	echo "$output"
}

# apt_install never removes a package, and keeps changed configuration files. It first finishes an interrupted installation.
apt_install() {
	retry dpkg --configure --pending --force-confdef --force-confold
	retry apt-get install --yes --quiet --no-remove \
		-o Dpkg::Options::=--force-confdef -o Dpkg::Options::=--force-confold "$@"
}
