package access

// build.py leaves this file out for a checkout of client-go from before June 2026, which has no such setting.

import (
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikv/client-go/v2/tikvrpc"
)

// TiKV trusts the timestamps of TiDB. For requests of unknown origin it asks PD first, for up to 5 s, so outages would
// look longer than they are for users of TiDB.
func init() { tikvrpc.SetDefaultRequestOrigin(kvrpcpb.RequestOrigin_RequestOriginTiDB) }
