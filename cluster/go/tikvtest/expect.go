package tikvtest

import (
	"fmt"
	"reflect"
	"testing"
)

// WantEqual ends the test unless two values are deeply equal.
func WantEqual[T any](t *testing.T, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("got %.500s, want %.500s", fmt.Sprint(got), fmt.Sprint(want))
	}
}

// ExpectText fails the test unless a value prints as `want`.
func ExpectText(t *testing.T, got any, want string) {
	t.Helper()
	if text := fmt.Sprint(got); text != want {
		t.Errorf("got %s, want %s", text, want)
	}
}

// Surely returns a value, or panics at an error.
func Surely[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// Mapped returns the result of `change` for each item.
func Mapped[T, U any](all []T, change func(T) U) (changed []U) {
	for _, each := range all {
		changed = append(changed, change(each))
	}
	return changed
}
