package utl

import (
	"io"

	"github.com/spf13/cobra"

	"etcd.alt/internal/completion"
)

// addCompletion adds the command that prints completion scripts. Call it after root.SetOut.
func (t *tool) addCompletion(root *cobra.Command) {
	root.InitDefaultCompletionCmd()
	if bash, _, err := root.Find([]string{"completion", "bash"}); err == nil {
		write := bash.RunE
		bash.RunE = func(cmd *cobra.Command, args []string) error {
			if err := write(cmd, args); err != nil {
				return err
			}
			_, err := io.WriteString(t.stdout, completion.BashWords(root.Name()))
			return err
		}
	}
	// The call fails only if the flag has a completion already.
	_ = root.RegisterFlagCompletionFunc("write-out", cobra.FixedCompletions(formats, cobra.ShellCompDirectiveNoFileComp))
}
