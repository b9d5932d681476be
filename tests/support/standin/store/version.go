package main

import (
	"context"
	"os"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/pdpb"
)

// version is what the store tells PD and --version prints. An image chooses it: see images.sh.
var version = chosenVersion()

func chosenVersion() string {
	if chosen := os.Getenv("STANDIN_VERSION"); chosen != "" {
		return chosen
	}
	return "3.0.0-bata.1" // the library's
}

// PutStore registers the store with its version; the library knows only its own.
func (s *splitter) PutStore(ctx context.Context, store *metapb.Store) error {
	store.Version = version
	return s.Client.PutStore(ctx, store)
}

// Bootstrap does the same for the first store of a cluster.
func (s *splitter) Bootstrap(
	ctx context.Context, store *metapb.Store, region *metapb.Region,
) (*pdpb.BootstrapResponse, error) {
	store.Version = version
	return s.Client.Bootstrap(ctx, store, region)
}
