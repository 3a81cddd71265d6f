# Prints each address that answers at one of the ports, with this machine's own address on the way there. A refusal is an
# answer too. It changes nothing. Values: addresses, ports.
answers() {
	for port in $ports; do
		if message=$(timeout 3 bash -c ': <>"/dev/tcp/$0/$1"' "$1" "$port" 2>&1); then return 0; fi
		case $message in *"Connection refused"*) return 0 ;; esac
	done
	return 1
}

for address in $addresses; do
	if answers "$address"; then
		echo "$address $(ip -o route get "$address" | sed 's/.* src \([^ ]*\).*/\1/')"
	fi &
done
wait
