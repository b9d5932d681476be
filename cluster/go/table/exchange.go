package table

// One request and its answer: TiDB's rules for the cache and for pages (pkg/store/copr/coprocessor.go).

import (
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
	"sync"

	"github.com/pingcap/kvproto/pkg/coprocessor"

	"quorumquake.invalid/client-go/recent"
	"quorumquake.invalid/client-go/rpc"
)

const (
	dagRequest    = 103
	cachedAnswers = 2000
)

// Part is `Part` of harness/records/table/selects.py: what one answer says about one span of keys.
type Part struct {
	Store    string    `json:"store"`
	ServedAs string    `json:"served_as"`
	Region   uint64    `json:"region"`
	Span     [2]string `json:"span"`
	Rows     [][]int64 `json:"rows,omitempty"`
	Entries  [][]int64 `json:"entries,omitempty"`
	IsPage   bool      `json:"is_page,omitempty"`
	Batched  bool      `json:"batched,omitempty"`
	CachedAt uint64    `json:"cached_at,omitempty"`
	Damage   string    `json:"damage,omitempty"`

	covered keyRange
}

// task is the share of a query that lies in one region.
type task struct {
	region uint64
	ranges keyRanges
}

// Cache keeps answers for all clients of a process, as a server of TiDB does. Its zero value is ready.
type Cache struct {
	mu      sync.Mutex
	answers recent.Map[string, *cached]
}

type cached struct {
	region, ts uint64
	answer     *coprocessor.Response
}

// find returns the answer that may be offered: one of the same region, and of a timestamp that is not newer.
func (c *Cache) find(key string, region, ts uint64) *cached {
	c.mu.Lock()
	defer c.mu.Unlock()
	if old, ok := c.answers.Get(key); ok && old.region == region && old.ts <= ts {
		return old
	}
	return nil
}

func (c *Cache) keep(key string, entry *cached) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.answers.Size = cachedAnswers
	c.answers.Use(key, entry)
}

// exchange is a request for a task.
type exchange struct {
	task
	query   *Query
	cache   *Cache
	request *coprocessor.Request
	key     string  // in the cache
	offered *cached // nil: none
}

// newExchange prepares a request. `page` is the least number of rows of a page; 0: no pages.
func newExchange(q *Query, cache *Cache, t task, ts, page uint64) *exchange {
	request := &coprocessor.Request{
		Tp: dagRequest, Data: q.plan(), StartTs: ts, Ranges: t.ranges.encoded(), PagingSize: page, IsCacheEnabled: q.Cache,
	}
	e := &exchange{task: t, query: q, cache: cache, request: request}
	if q.Cache {
		e.key = fmt.Sprintf("%x %x %t", request.Data, t.ranges, page > 0)
		if e.offered = cache.find(e.key, t.region, ts); e.offered != nil {
			request.CacheIfMatchVersion = e.offered.answer.CacheLastVersion
		}
	}
	return e
}

// accept turns an answer without a lock or an error into a part. A hit of the cache stands for the cached answer.
func (e *exchange) accept(answer *coprocessor.Response) (Part, error) {
	var cachedAt uint64
	switch {
	case answer.IsCacheHit && e.offered == nil:
		return damaged(e.task, "it is a hit of the cache, but the request offered no cached answer"), nil
	case answer.IsCacheHit:
		answer, cachedAt = e.offered.answer, e.offered.ts
	case e.query.Cache && answer.CanBeCached && answer.CacheLastVersion > 0 && len(answer.Data) > 0:
		e.cache.keep(e.key, &cached{e.region, e.request.StartTs, answer})
	}
	read := e.ranges
	if page := answer.Range; page != nil && e.query.Desc {
		read = read.within(string(page.Start), afterAll)
	} else if page != nil {
		read = read.within("", string(page.End))
	}
	if len(read) == 0 {
		return damaged(e.task, "its page ends before the first range, so TiDB would ask for it for ever"), nil
	}
	part, err := partOf(e.query, task{e.region, read}, answer.Data)
	part.IsPage, part.CachedAt = answer.Range != nil, cachedAt
	return part, err
}

// partOf decodes the answer to a task. It fails only if the store has refused the query.
func partOf(q *Query, t task, data []byte) (Part, error) {
	rows, entries, err := decodeAnswer(data, outputs[q.Kind])
	if errors.As(err, new(refusal)) {
		return Part{}, err
	} else if err != nil {
		return damaged(t, err.Error()), nil
	}
	part := emptyPart(t)
	part.Rows, part.Entries = rows, entries
	return part, nil
}

func damaged(t task, why string) Part {
	part := emptyPart(t)
	part.Damage = why
	return part
}

func emptyPart(t task) Part {
	short := func(key string) string { return hex.EncodeToString([]byte(strings.TrimPrefix(key, rpc.TablePrefix))) }
	span := t.ranges.span()
	return Part{Region: t.region, Span: [2]string{short(span.start), short(span.end)}, covered: span}
}
