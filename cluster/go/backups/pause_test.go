package backups

import (
	"encoding/base64"
	"testing"

	brpb "github.com/pingcap/kvproto/pkg/brpb"
)

func TestAPauseSaysWhyBeforeTheStoreHasReportedItsError(t *testing.T) {
	const full = "[store = 1] I/O Error: No space left on device (os error 28)"
	payload, _ := (&brpb.StreamBackupError{ErrorCode: "KV:LogBackup:Io", ErrorMessage: full}).Marshal()
	for pause, reason := range map[string]string{
		`{"severity":"ERROR","payload":"` + base64.StdEncoding.EncodeToString(payload) + `"}`: full,
		"": "no store has reported an error",
	} {
		if got := reasonIn([]byte(pause)); got != reason {
			t.Errorf("the pause %q says %q, not %q", pause, got, reason)
		}
	}
}
