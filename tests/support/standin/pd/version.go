// With PD's own main.go, which build.sh puts beside this file, it is the real Placement Driver.
package main

import (
	"os"

	"github.com/tikv/pd/pkg/versioninfo"
)

// An image chooses the version that PD reports: see images.sh.
func init() {
	if version := os.Getenv("STANDIN_VERSION"); version != "" {
		versioninfo.PDReleaseVersion = version
	}
}
