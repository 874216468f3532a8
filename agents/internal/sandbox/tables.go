package sandbox

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
)

// A module has tables of references beside its memory.  An entry takes 8 bytes.  A program in Go
// has one table, with an entry for each of its functions.
const (
	maxTables       = 4
	maxTableEntries = 1 << 18 // of each
)

// The binary format: WebAssembly core specification 2.0, sections 5.3 and 5.5.
const (
	preambleBytes      = 8
	tableSection       = 4
	funcref, externref = 0x70, 0x6f
	withMaximum        = 1 // the flag of limits that have one
)

var errMalformed = errors.New("its sections are malformed")

// boundTables returns the module with a maximum for each of its tables.  The engine has no limit of
// its own for them, but keeps to what a module declares.
func boundTables(module []byte) ([]byte, error) {
	if len(module) < preambleBytes {
		return nil, errMalformed
	}
	bounded := append(make([]byte, 0, len(module)), module[:preambleBytes]...)
	for rest := module[preambleBytes:]; len(rest) > 0; {
		id := rest[0]
		size, n := binary.Uvarint(rest[1:])
		if n <= 0 || size > uint64(len(rest)-1-n) {
			return nil, errMalformed
		}
		body := rest[1+n:][:size]
		rest = rest[1+n+len(body):]
		if id == tableSection {
			var err error
			if body, err = boundTableSection(bytes.NewReader(body)); err != nil {
				return nil, err
			}
		}
		bounded = append(binary.AppendUvarint(append(bounded, id), uint64(len(body))), body...)
	}
	return bounded, nil
}

func boundTableSection(r *bytes.Reader) ([]byte, error) {
	malformed := false
	number := func() uint64 { // also a byte below 128
		n, err := binary.ReadUvarint(r)
		malformed = malformed || err != nil
		return n
	}
	count := number()
	if count > maxTables {
		return nil, fmt.Errorf("it has %d tables, and may have %d", count, maxTables)
	}
	section := []byte{byte(count)}
	for range count {
		kind, flag, least, most := number(), number(), number(), uint64(maxTableEntries)
		if flag == withMaximum {
			most = min(number(), most)
		}
		if kind != funcref && kind != externref || flag > withMaximum {
			return nil, errors.New("it has a table of a kind that is not supported")
		}
		if least > maxTableEntries {
			return nil, fmt.Errorf("it has a table of %d entries, and may have %d", least, maxTableEntries)
		}
		section = append(section, byte(kind), withMaximum)
		section = binary.AppendUvarint(binary.AppendUvarint(section, least), most)
	}
	if malformed || r.Len() > 0 {
		return nil, errMalformed
	}
	return section, nil
}
