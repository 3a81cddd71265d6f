package preflight

import (
	"bytes"
	"context"
	"debug/elf"
	"encoding/binary"
	"fmt"
	"runtime"
	"slices"
	"strings"

	"github.com/moby/moby/client"
)

const (
	// Offsets in the header of an ELF file, and its size for 64 bits.
	elfType    = 16
	elfMachine = 18
	elfHeader  = 64
)

// nativeMachines returns the processors whose programs a machine may run without an emulator, or nil if unknown.
func nativeMachines(architecture string) []elf.Machine {
	switch architecture {
	case "amd64", "386":
		return []elf.Machine{elf.EM_X86_64, elf.EM_386, elf.EM_486}
	case "arm64", "arm":
		return []elf.Machine{elf.EM_AARCH64, elf.EM_ARM}
	}
	return nil
}

// checkProcessor refuses a binary for another processor, unless the kernel may have an emulator for it.
func (c Check) checkProcessor(ctx context.Context, program string, head []byte) error {
	if len(head) < elfHeader || !bytes.HasPrefix(head, []byte(elf.ELFMAG)) {
		return nil
	}
	var order binary.ByteOrder = binary.LittleEndian
	if elf.Data(head[elf.EI_DATA]) == elf.ELFDATA2MSB {
		order = binary.BigEndian
	}
	machine, native := elf.Machine(order.Uint16(head[elfMachine:])), nativeMachines(runtime.GOARCH)
	if native == nil || slices.Contains(native, machine) || !strings.HasPrefix(c.Engine.DaemonHost(), "unix://") {
		return nil
	}
	answer, err := c.Engine.Info(ctx, client.InfoOptions{})
	if err != nil {
		return fmt.Errorf("ask for the engine's kernel: %w", err)
	}
	// A rootless engine may have emulators of its own.
	if answer.Info.KernelVersion != kernelRelease() || slices.Contains(answer.Info.SecurityOptions, "name=rootless") {
		return nil
	}
	// Emulators are chosen by these fields. The rest stays zero, so that the file has no code.
	empty := make([]byte, elfHeader)
	copy(empty, head[:elf.EI_ABIVERSION+1])
	copy(empty[elfType:], head[elfType:elfMachine+2])
	if !kernelRejects(ctx, empty) {
		return nil
	}
	return refuse("exec %s: exec format error: the program is for %s, and this node is %s and has no emulator for that",
		program, strings.ToLower(strings.TrimPrefix(machine.String(), "EM_")), answer.Info.Architecture)
}

// loaderOf returns the dynamic loader of a 64-bit binary for this machine's processor, or "". An emulator may
// have a loader of its own.
func loaderOf(head []byte) string {
	var header elf.Header64
	_, err := binary.Decode(head, binary.LittleEndian, &header)
	is64 := err == nil && bytes.HasPrefix(head, []byte(elf.ELFMAG)) && elf.Class(head[elf.EI_CLASS]) == elf.ELFCLASS64
	if !is64 || !slices.Contains(nativeMachines(runtime.GOARCH), elf.Machine(header.Machine)) {
		return ""
	}
	from := func(offset uint64) []byte { return head[min(offset, uint64(len(head))):] }
	for i := range uint64(header.Phnum) {
		var segment elf.Prog64
		_, err := binary.Decode(from(header.Phoff+i*uint64(header.Phentsize)), binary.LittleEndian, &segment)
		if err != nil {
			break
		}
		name, _, complete := bytes.Cut(from(segment.Off), []byte{0})
		if elf.ProgType(segment.Type) == elf.PT_INTERP && complete {
			return string(name)
		}
	}
	return ""
}
