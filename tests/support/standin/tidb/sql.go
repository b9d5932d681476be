package main

import (
	"cmp"
	"encoding/binary"
	"io"
	"net"
	"regexp"
	"strings"
)

var variables = map[string]string{"tidb_gc_enable": "ON", "tidb_txn_assertion_level": "FAST", "tidb_retry_limit": "10"}

var setGlobal = regexp.MustCompile("^SET GLOBAL `?(\\w+)`? = '?([^']*)'?$")

const (
	greeting = "\x0a8.0.11-TiDB\x00\x01\x00\x00\x00saltsalt\x00\x09\xa2\x2e\x02\x00\x08\x00\x15" +
		"\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00saltsaltsalt\x00mysql_native_password\x00"
	ok     = "\x00\x00\x00\x02\x00\x00\x00"
	eof    = "\xfe\x00\x00\x02\x00"
	column = "\x03def\x00\x00\x00\x01c\x00\x0c\x2e\x00\xff\x00\x00\x00\xfd\x00\x00\x00\x00\x00" // a text named c
)

// table returns the packets of a result in MySQL's protocol. Each value has at most 250 bytes.
func table(width int, rows ...[]string) []string {
	packets := []string{string(rune(width))}
	for range width {
		packets = append(packets, column)
	}
	packets = append(packets, eof)
	for _, row := range rows {
		var packet []byte
		for _, value := range row {
			packet = append(append(packet, byte(len(value))), value...)
		}
		packets = append(packets, string(packet))
	}
	return append(packets, eof)
}

// answer returns the packets for a statement. Like TiDB, it only warns of a value that is out of range.
func answer(statement string, warnings *[][]string) []string {
	switch set := setGlobal.FindStringSubmatch(statement); {
	case set != nil && variables[set[1]] == "":
		return []string{"\xff\xa9\x04#HY000Unknown system variable '" + set[1] + "'"}
	case set != nil && strings.HasPrefix(set[2], "-"):
		*warnings = [][]string{{"Warning", "1292", "Truncated incorrect value"}}
	case set != nil:
		put(set[1], set[2])
	case statement == "SHOW WARNINGS":
		return table(3, *warnings...)
	case statement == "SHOW GLOBAL VARIABLES":
		var rows [][]string
		for name, value := range variables {
			rows = append(rows, []string{name, cmp.Or(get(name), value)})
		}
		return table(2, rows...)
	case strings.HasPrefix(statement, "SELECT"):
		return table(1, []string{"Release Version: " + version + "\nStore: tikv"})
	}
	return []string{ok}
}

func serveSQL(listener net.Listener) {
	for {
		if client, err := listener.Accept(); err == nil {
			go converse(client)
		}
	}
}

func converse(client net.Conn) {
	defer client.Close()
	var warnings [][]string
	packets, number := []string{greeting}, uint32(0)
	for {
		for _, packet := range packets {
			client.Write(append(binary.LittleEndian.AppendUint32(nil, uint32(len(packet))|number<<24), packet...))
			number++
		}
		var header uint32
		if binary.Read(client, binary.LittleEndian, &header) != nil {
			return
		}
		request := make([]byte, header&0xffffff)
		if _, err := io.ReadFull(client, request); err != nil {
			return
		}
		packets, number = []string{ok}, header>>24+1
		if number == 1 && request[0] == 3 { // a query
			packets = answer(string(request[1:]), &warnings)
		}
	}
}
