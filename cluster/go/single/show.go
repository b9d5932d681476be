package single

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"reflect"
	"slices"
	"strings"
	"time"
)

// The exit codes of a finding.
const (
	exitGone      = 0
	exitShows     = 1
	exitUsage     = 2
	exitUndecided = 3
)

// Step is a request of a finding. Wrong is the recorded answer if that shows the anomaly. Both are JSON.
type Step struct{ Ask, Wrong string }

// Show is the main function of a finding. It sends the steps to the PD that the command line names.
func Show(steps []Step, keyspace string) {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage:", os.Args[0], "PD_HOST:2379")
		os.Exit(exitUsage)
	}
	os.Exit(newLane(strings.Split(os.Args[1], ","), keyspace).repeat(steps, os.Stdin, os.Stdout))
}

// repeat prints each request with its answer, and returns the exit code.
func (l *lane) repeat(steps []Step, user io.Reader, out io.Writer) int {
	expected, shown, keys := 0, 0, bufio.NewReader(user)
	for _, step := range steps {
		fmt.Fprintln(out, step.Ask)
		answer, err := l.repeatStep(step, keys, out)
		if errors.Is(err, errUnanswered) && strings.Contains(step.Wrong, err.Error()) {
			fmt.Fprintf(out, "\nThe finding shows again: %v.\n", err)
			return exitShows
		}
		if err != nil {
			fmt.Fprintf(out, "\nNo result: %v. See whether a store has crashed.\n", err)
			return exitUndecided
		}
		line, _ := json.Marshal(answer)
		fmt.Fprintf(out, "    -> %s\n", line)
		if step.Wrong == "" {
			continue
		}
		expected++
		if reflect.DeepEqual(meaningOf(string(line)), meaningOf(step.Wrong)) {
			shown++
			fmt.Fprintln(out, "    This is the wrong answer of the finding.")
		} else {
			fmt.Fprintln(out, "    The finding had another answer:", step.Wrong)
		}
	}
	if expected == 0 || shown < expected {
		fmt.Fprintln(out, "\nThe finding does not show.")
		return exitGone
	}
	fmt.Fprintln(out, "\nThe finding shows again.")
	return exitShows
}

func (l *lane) repeatStep(step Step, keys *bufio.Reader, out io.Writer) (message, error) {
	var next ask
	if err := exactDecoder(strings.NewReader(step.Ask)).Decode(&next); err != nil {
		return nil, err
	}
	if next.Call == "begin" {
		next.Request = message{"prefix": fmt.Sprintf("qq/finding/%x/", time.Now().UnixMicro()), "fresh": true}
	}
	answer, err := l.answer(next)
	if err == nil && next.Call == "restart" {
		fmt.Fprintf(out, "Kill the store at %s, start it again, and press Enter.\n", answer["store"])
		if _, err = keys.ReadString('\n'); err != nil {
			return nil, fmt.Errorf("the restart was not confirmed (%w)", err)
		}
	}
	return answer, err
}

// meaningOf returns an answer without the texts of its errors, and without the resolved timestamps of a feed.
func meaningOf(line string) message {
	var answer message
	_ = exactDecoder(strings.NewReader(line)).Decode(&answer)
	events, _ := answer["events"].([]any)
	delete(answer, "events") // their errors are kinds, not texts
	blankErrors(answer)
	events = slices.DeleteFunc(events, func(event any) bool { return event.(message)["resolved"] != nil })
	// TiKV sends the rows of one request in any order.
	slices.SortStableFunc(events, func(a, b any) int { return strings.Compare(text(a.(message), "key"), text(b.(message), "key")) })
	if len(events) > 0 {
		answer["events"] = events
	}
	return answer
}

func blankErrors(part any) {
	switch part := part.(type) {
	case []any:
		for _, element := range part {
			blankErrors(element)
		}
	case message:
		for name, content := range part {
			if _, isText := content.(string); isText && (name == "error" || name == "retryable" || name == "abort") {
				part[name] = ""
			}
			blankErrors(content)
		}
	}
}
