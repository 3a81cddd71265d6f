# Opens skep's ports to the peers in the machine's own firewall, and closes them to all others in a table of skep's own. It
# touches no other port. Values: firewall, peers, tcp_ports, udp_ports, wire_port, rules.
case $firewall in
ufw)
	for peer in $peers; do
		ufw allow proto tcp from "$peer" to any port "$tcp_ports" comment skep
		ufw allow proto udp from "$peer" to any port "$udp_ports" comment skep
	done
	ufw allow in on skep-wire to any port "$wire_port" proto udp comment skep
	ufw allow in on skep0 comment skep
	;;
firewalld)
	# A reload would remove the engine's rules, so the running and the permanent configuration are changed separately.
	both() {
		firewall-cmd "$@"
		firewall-cmd --permanent "$@"
	}
	allow() { both --zone="$zone" --add-rich-rule="rule family=$family $1 port port=$2 protocol=$3 accept"; }
	for peer in $peers; do
		case $peer in *:*) family=ipv6 ;; *) family=ipv4 ;; esac
		interface=$(ip -o route get "$peer" 2>/dev/null | sed 's/.* dev \([^ ]*\).*/\1/')
		zone=$(firewall-cmd --get-zone-of-interface="$interface" 2>/dev/null) || zone=$(firewall-cmd --get-default-zone)
		for port in $(echo "$tcp_ports" | tr , ' '); do allow "source address=$peer" "$port" tcp; done
		for port in $(echo "$udp_ports" | tr , ' '); do allow "source address=$peer" "$port" udp; done
	done
	family=ipv6
	zone=$(firewall-cmd --get-default-zone)
	allow "destination address=fd73:6b65:7077::/64" "$wire_port" udp
	both --zone=trusted --add-interface=skep0
	;;
esac

cat >/etc/systemd/system/skep-firewall.service <<END
# Written by skep install.
[Unit]
Description=skep: close its ports to other machines
Documentation=file:/usr/share/doc/skep/docs/operating/firewall.md
Before=skep-daemon.service
# nftables.service removes all tables when it starts or reloads.
After=nftables.service
PartOf=nftables.service
ReloadPropagatedFrom=nftables.service

[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=$(command -v nft) -f /etc/skep/firewall.nft
ExecReload=$(command -v nft) -f /etc/skep/firewall.nft
ExecStop=-$(command -v nft) delete table inet skep-peers

[Install]
WantedBy=multi-user.target nftables.service
END

# The file shows a later run that this step is done, so it is replaced only after its rules are in effect.
printf %s "$rules" >/etc/skep/firewall.nft.new
nft -f /etc/skep/firewall.nft.new
sync /etc/skep/firewall.nft.new
mv /etc/skep/firewall.nft.new /etc/skep/firewall.nft
systemctl enable --now skep-firewall
