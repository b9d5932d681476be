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

// Show is the main function of a finding's program. It runs the program until the steps in `wrong`, by their numbers,
// return the same as in the finding. Then it exits with 1.
func Show(program Program, ownCluster bool, wrong map[int]string) {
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
	steps := append(slices.Clone(program.Steps), Step{Call: "batch-get", Keys: allKeys})
	for attempt := 1; attempt <= attempts; attempt++ {
		outcomes, err := in.Run(program)
		check(err)
		fmt.Printf("attempt %d\n", attempt)
		same := 0
		for i, out := range outcomes {
			said, mark, step := out.Status, " ", steps[i]
			for _, pair := range out.Values {
				said += " " + pair[0] + "=" + pair[1]
			}
			if wrong[i+1] == said {
				same, mark = same+1, "!"
			}
			fmt.Printf("%s %2d  T%d  %-34s %s %s\n", mark, i+1, step.Who, step.Call+" "+step.Keys+" "+step.How, said, out.Error)
		}
		if same == len(wrong) {
			fmt.Println("The steps with ! have returned the same as in the finding.")
			os.Exit(1)
		}
	}
	fmt.Println("The finding did not show.")
}
