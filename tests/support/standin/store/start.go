package main

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/ngaut/unistore/pd"
	"github.com/pingcap/log"
	"go.uber.org/zap"
)

// firstTimestamp asks PD for a timestamp. Without one it logs a panic and ends the process, as TiKV does when PD has no
// leader (tikv#18109). In the starts that opts names, it does so in any case.
func firstTimestamp(opts options, client pd.Client) (uint64, error) {
	start, err := countStart(opts.dataDir)
	if err != nil {
		return 0, err
	}
	physical, logical, err := client.GetTS(context.Background())
	if slices.Contains(opts.failedStarts, start) {
		err = errors.New("this start has to fail")
	}
	if err != nil {
		frames := strings.Repeat("   0: a frame of a backtrace\n", 1500) // TiKV's can have 40,000 characters
		log.Fatal("failed to get timestamp from PD: "+err.Error(), zap.String("backtrace", frames))
	}
	return uint64(physical)<<18 | uint64(logical), nil
}

// countStart returns the number of this start on the data directory, from 1.
func countStart(dataDir string) (int, error) {
	if err := os.MkdirAll(dataDir, 0o755); err != nil {
		return 0, err
	}
	file, err := os.OpenFile(filepath.Join(dataDir, "starts"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return 0, err
	}
	defer file.Close()
	if _, err := file.WriteString("x"); err != nil {
		return 0, err
	}
	state, err := file.Stat()
	if err != nil {
		return 0, err
	}
	return int(state.Size()), nil
}
