// Package recent has a map of bounded size.
package recent

// Map is a map that forgets the entries that were not used while `Size` others were.
type Map[K comparable, V any] struct {
	Size       int
	young, old map[K]V
}

func (r *Map[K, V]) Get(key K) (V, bool) {
	value, ok := r.young[key]
	if !ok {
		value, ok = r.old[key]
	}
	return value, ok
}

// Use adds or renews an entry, and returns those that it forgets.
func (r *Map[K, V]) Use(key K, value V) (forgotten map[K]V) {
	delete(r.old, key)
	if _, ok := r.young[key]; !ok && (r.young == nil || len(r.young) >= r.Size) {
		forgotten, r.old, r.young = r.old, r.young, map[K]V{}
	}
	r.young[key] = value
	return forgotten
}

// Len returns the number of entries.
func (r *Map[K, V]) Len() int { return len(r.young) + len(r.old) }
