// The tests add this file to cmd/pyro-cluster when they build it.

package main

import (
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

func init() {
	if len(os.Args) != 2 || os.Args[1] != "print-inventory" {
		return
	}
	root := newRoot(environment{})
	root.InitDefaultHelpCmd()
	root.InitDefaultCompletionCmd()
	printInventory(root)
	os.Exit(0)
}

func printInventory(cmd *cobra.Command) {
	path := strings.Fields(cmd.CommandPath())[1:]
	print := func(kind string, words ...string) { fmt.Println(kind, strings.Join(words, " ")) }
	if cmd.HasParent() {
		for _, name := range append([]string{cmd.Name()}, cmd.Aliases...) {
			print("command", append(path[:len(path)-1:len(path)-1], name)...)
		}
	}
	cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
		print("flag", append(path, "--"+f.Name)...)
		if f.Shorthand != "" {
			print("flag", append(path, "-"+f.Shorthand)...)
		}
		if settable(cmd, f.Name) {
			print("variable", variable(cmd, f.Name))
		}
	})
	for _, sub := range cmd.Commands() {
		printInventory(sub)
	}
}
