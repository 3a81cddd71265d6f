package pathprobe

import "encoding/binary"

// The network inside the probes' tunnel. It exists only in a namespace without other interfaces.
const (
	// vni is below those that managers allocate.
	vni           = 4095
	innerMAC      = "\x02skep\x01"
	innerAddress  = "\xa9\xfe\x00\x01" // 169.254.0.1
	senderMAC     = "\x02skep\x02"
	senderAddress = "\xa9\xfe\x00\x02"
	innerPort     = 9

	// innerHeaders is the size of the IPv4 and UDP headers, which count towards a container's MTU.
	innerHeaders = 20 + 8
)

// encapsulate returns the UDP payload that a VXLAN device would send for a datagram to innerAddress.
func encapsulate(payload []byte) []byte {
	order := binary.BigEndian
	b := order.AppendUint32([]byte{0x08, 0, 0, 0}, vni<<8)
	b = append(b, innerMAC+senderMAC+"\x08\x00"...)

	ip := order.AppendUint16([]byte{0x45, 0}, uint16(innerHeaders+len(payload)))
	ip = append(ip, 0, 0, 0, 0, 1, 17, 0, 0) // no fragment, one hop, UDP
	ip = append(ip, senderAddress+innerAddress...)
	var sum uint32
	for i := 0; i < len(ip); i += 2 {
		sum += uint32(order.Uint16(ip[i:]))
	}
	sum = sum&0xffff + sum>>16
	order.PutUint16(ip[10:], ^uint16(sum+sum>>16))
	b = append(b, ip...)

	b = order.AppendUint16(order.AppendUint16(b, innerPort), innerPort)
	b = order.AppendUint16(b, uint16(8+len(payload)))
	b = append(b, 0, 0) // no checksum
	return append(b, payload...)
}
