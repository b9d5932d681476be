package backups

import (
	"bytes"
	"compress/flate"
	"testing"
)

func TestRowsAscendAndHaveTheirSizeEvenIfCompressed(t *testing.T) {
	some := rows{Prefix: []byte("\xffpreload/0000001/"), Size: 1000}
	var packed bytes.Buffer
	packer, _ := flate.NewWriter(&packed, flate.BestCompression)
	for number := range 120 {
		row := some.pair(number)
		if len(row.Key)+len(row.Value) != some.Size || bytes.Compare(row.Key, some.key(number+1)) >= 0 {
			t.Fatalf("the row %q has %d bytes", row.Key, len(row.Value))
		}
		packer.Write(row.Value)
	}
	if packer.Close(); packed.Len() < 120*950 {
		t.Fatal("the values shrink to", packed.Len())
	}
}
