package steps

import (
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/pingcap/log"
	"go.uber.org/zap/zapcore"
)

const attempts = 10

// Show is the main function of a finding's program. It runs the program until its outcomes are like those that were
// found, and then exits with 1. The steps with the numbers in `wrong` show the anomaly; a crash has none.
func Show(program Program, ownCluster bool, found []Outcome, wrong []int) {
	check := func(err error) {
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(2)
		}
	}
	if len(os.Args) != 2 {
		check(fmt.Errorf("give one argument: the address of PD, as HOST:PORT"))
	}
	log.SetLevel(zapcore.FatalLevel)
	in, err := Connect(strings.Split(os.Args[1], ","), "qq/finding/", ownCluster)
	check(err)
	steps := program.withClosing()
	if len(wrong) == 0 {
		fmt.Println("This program has crashed a server. It cannot see that itself: look at the logs of the servers.")
		_, err = in.Run(program)
		check(err)
		os.Exit(3)
	}
	for attempt := 1; attempt <= attempts; attempt++ {
		outcomes, err := in.Run(program)
		check(err)
		fmt.Printf("attempt %d\n", attempt)
		shows := alike(steps, found, outcomes, wrong)
		for i, out := range outcomes {
			step := steps[i]
			mark := " "
			if shows && slices.Contains(wrong, i+1) {
				mark = "!"
			}
			call := step.Call + " " + step.Keys + " " + step.Mode
			fmt.Printf("%s %2d  T%d  %-30s %-4s %q ts=%d %s\n", mark, i+1, step.Txn, call, out.Status, out.Values, out.TS, out.Error)
			for _, row := range feedRows(out) {
				fmt.Println("          ", row)
			}
		}
		if shows {
			fmt.Println("The finding has shown, in the steps with !.")
			os.Exit(1)
		}
	}
	fmt.Println("The finding did not show.")
}

// commitOrder says where a commit lies relative to a step, by timestamps and in real time.
type commitOrder struct{ beforeStartTS, beforeStepTS, hadReturned bool }

// alike says whether two runs have the same answers, and each step on the same side of each commit. The answers alone
// are not enough: an old value is right if the commit has a higher timestamp.
func alike(steps []Step, one, other []Outcome, wrong []int) bool {
	for i := range steps {
		side := func(commit, out Outcome) commitOrder {
			return commitOrder{
				beforeStartTS: commit.TS <= out.StartTS,
				beforeStepTS:  commit.TS <= out.TS,
				hadReturned:   slices.Contains(wrong, i+1) && commit.Ended < out.Began,
			}
		}
		for j, step := range steps {
			if step.Call == "commit" && side(one[j], one[i]) != side(other[j], other[i]) {
				return false
			}
		}
		if slices.Contains(wrong, i+1) && !slices.Equal(feedRows(one[i]), feedRows(other[i])) {
			return false
		}
		if one[i].Status != other[i].Status || one[i].Stuck != other[i].Stuck || !slices.Equal(one[i].Values, other[i].Values) {
			return false
		}
	}
	return true
}

func feedRows(out Outcome) (all []string) {
	for _, stream := range out.Streams {
		rows, _ := stream.summary()
		all = append(all, rows...)
	}
	return all
}
