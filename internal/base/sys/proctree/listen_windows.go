package proctree

import (
	"encoding/binary"
	"net/netip"
	"slices"
	"syscall"
	"unsafe"

	"golang.org/x/sys/windows"
)

// CheckListens returns an error if [Tree.Listeners] cannot work on this machine.
func CheckListens() error { return nil }

var getExtendedTCPTable = windows.NewLazySystemDLL("iphlpapi.dll").NewProc("GetExtendedTcpTable")

// tcpTables has the sizes of MIB_TCPROW_OWNER_PID and MIB_TCP6ROW_OWNER_PID, and the offsets of their
// fields for the local address, the local port and the owning process.
var tcpTables = []struct{ family, rowSize, addressAt, addressSize, portAt, pidAt int }{
	{family: windows.AF_INET, rowSize: 24, addressAt: 4, addressSize: 4, portAt: 8, pidAt: 20},
	{family: windows.AF_INET6, rowSize: 56, addressAt: 0, addressSize: 16, portAt: 20, pidAt: 52},
}

func (g *group) listeners() []netip.AddrPort {
	pids := g.pids()
	var found []netip.AddrPort
	for _, table := range tcpTables {
		for row := range slices.Chunk(listenerRows(table.family, table.rowSize), table.rowSize) {
			address, _ := netip.AddrFromSlice(row[table.addressAt:][:table.addressSize])
			port := binary.BigEndian.Uint16(row[table.portAt:])
			owner := uintptr(binary.NativeEndian.Uint32(row[table.pidAt:]))
			if slices.Contains(pids, owner) {
				found = append(found, netip.AddrPortFrom(address, port))
			}
		}
	}
	return found
}

// listenerRows returns the rows of the system's table of listening sockets, or nil if it has no such table.
func listenerRows(family, rowSize int) []byte {
	const tcpTableOwnerPIDListener = 3
	const headerSize = 4 // the header holds the number of rows
	size := uint32(4096)
	for {
		table := make([]byte, size)
		result, _, _ := getExtendedTCPTable.Call(uintptr(unsafe.Pointer(&table[0])), uintptr(unsafe.Pointer(&size)),
			0, uintptr(family), tcpTableOwnerPIDListener, 0)
		switch syscall.Errno(result) {
		case windows.ERROR_SUCCESS:
			rows := int(binary.NativeEndian.Uint32(table))
			return table[headerSize:][:rows*rowSize]
		case windows.ERROR_INSUFFICIENT_BUFFER:
			continue // The call has set size to what it needs.
		default:
			return nil
		}
	}
}
