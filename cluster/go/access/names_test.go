package access

import (
	"context"
	"errors"
	"fmt"
	"net"
	"testing"
)

func TestTheGivenNamesComeFirstAndTheSystemKnowsTheOthers(t *testing.T) {
	offline := &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		return nil, errors.New("offline")
	}}
	ofSystem, given := Names{}, Names{}
	err := errors.Join(ofSystem.Add("kv.test=192.0.2.1"), ofSystem.Add("six.test=2001:db8::1"),
		ofSystem.Add("pd_1=192.0.2.9"), given.Add("PD_1=192.0.2.2"))
	if err != nil {
		t.Fatal(err)
	}
	resolver := given.Resolver(ofSystem.Resolver(offline))
	wanted := map[string]string{"pd_1": "[192.0.2.2]", "kv.test": "[192.0.2.1]", "six.test": "[2001:db8::1]", "no": "[]"}
	for name, want := range wanted {
		if found, err := resolver.LookupHost(context.Background(), name); fmt.Sprint(found) != want {
			t.Errorf("%s: got %v (%v), want %s", name, found, err, want)
		}
	}
}
