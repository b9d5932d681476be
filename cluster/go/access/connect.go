package access

import (
	"context"

	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/txnkv"
)

// Connect returns a new transactional client. Use it wherever a failed attempt is repeated.
//
// txnkv.NewClient leaves its clients of PD running if it gets no first timestamp. Thousands of them overload PD after
// one outage. So this asks for a timestamp first, with a client that it can close.
func (a Settings) Connect(pd []string) (*txnkv.Client, error) {
	trial, err := tikv.NewPDClient(pd)
	if err != nil {
		return nil, err
	}
	_, _, err = trial.GetTS(context.Background())
	trial.Close()
	if err != nil {
		return nil, err
	}
	return txnkv.NewClient(pd, a.TxnOptions()...)
}
