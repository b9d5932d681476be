package backups

import (
	"slices"
	"sync"
)

// span says that the log backup has all commits of a range up to TS, according to the store at that address.
type span struct {
	keys
	TS    uint64 `json:"ts"`
	Store string `json:"store"`
}

// progress has the highest checkpoint of each key. Its spans cover the task's range without a gap, in order.
type progress struct {
	mutex sync.Mutex
	cover []span
}

// begin has no effect on a later task, which continues the files of the first.
func (p *progress) begin(all keys, ts uint64) {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	if p.cover == nil {
		p.cover = []span{{keys: all, TS: ts}}
	}
}

func (p *progress) spans() []span {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	return slices.Clone(p.cover)
}

func (p *progress) raise(announced ...span) {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	for _, each := range announced {
		var cover []span
		for _, old := range p.cover {
			common := old.clip(each.Start, each.End)
			if common.isEmpty() || old.TS >= each.TS {
				cover = appendSpan(cover, old)
				continue
			}
			cover = appendSpan(cover, span{keys{old.Start, common.Start}, old.TS, old.Store})
			cover = appendSpan(cover, span{common, each.TS, each.Store})
			cover = appendSpan(cover, span{keys{common.End, old.End}, old.TS, old.Store})
		}
		p.cover = cover
	}
}

// appendSpan joins neighbours that say the same, so that past splits leave no borders.
func appendSpan(cover []span, next span) []span {
	if next.isEmpty() {
		return cover
	}
	if last := len(cover) - 1; last >= 0 && cover[last].TS == next.TS && cover[last].Store == next.Store {
		cover[last].End = next.End
		return cover
	}
	return append(cover, next)
}
