package cli

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"strings"
)

func completionCommand() *command {
	shells := map[string]func(*call) string{"bash": bashScript, "zsh": zshScript, "fish": fishScript}
	return &command{name: "completion", args: "<shell>", group: groupOther, summary: "generate a completion script for bash, zsh or fish", plain: true,
		text: `
Print a script that completes commands and flags in bash, zsh or fish. To enable
it, add one of these lines:

  source <(savepoint completion bash)         in ~/.bashrc
  source <(savepoint completion zsh)          in ~/.zshrc, after compinit
  savepoint completion fish | source          in ~/.config/fish/config.fish`,
		run: func(_ context.Context, c *call) error {
			script := shells[c.args[0]]
			if script == nil {
				return usageErrorf("completion: unsupported shell %q: use bash, zsh or fish", c.args[0])
			}
			c.out.WriteString(script(c))
			return nil
		}}
}

// flagNames returns the flags of a command, each with its leading dash.
func flagNames(c *call, v *command) (names []string) {
	c.flagSet(v).VisitAll(func(f *flag.Flag) { names = append(names, "-"+f.Name) })
	return names
}

// words returns the words that a shell can complete. first lists the first word of every command.
// second maps a first word to the words that may follow it: the second words of two-word commands,
// or the arguments of the completion and help commands. File names are not included.
func words() (first []string, second map[string][]string) {
	second = map[string][]string{}
	for _, v := range commands() {
		one, two, _ := strings.Cut(v.name, " ")
		if !slices.Contains(first, one) {
			first = append(first, one)
		}
		if two != "" {
			second[one] = append(second[one], two)
		}
	}
	second["completion"], second["help"] = []string{"bash", "zsh", "fish"}, first
	return first, second
}

func bashScript(c *call) string {
	var b strings.Builder
	function := "_" + strings.Map(letter, c.name)
	first, second := words()
	fmt.Fprintf(&b, "%s() {\n  local choices=\"\" current=\"${COMP_WORDS[COMP_CWORD]}\"\n", function)
	fmt.Fprintf(&b, "  if [ \"$COMP_CWORD\" = 1 ]; then\n    choices=%q\n  else case \"${COMP_WORDS[1]} ${COMP_WORDS[2]}\" in\n", strings.Join(first, " "))
	for _, v := range commands() {
		if flags := flagNames(c, v); flags != nil {
			pattern := strings.ReplaceAll(v.name, " ", `\ `)
			if pattern == v.name {
				pattern += `\ *`
			}
			fmt.Fprintf(&b, "    %s) [[ $current = -* ]] && choices=%q ;;\n", pattern, strings.Join(flags, " "))
		}
	}
	for _, one := range first {
		if two := second[one]; two != nil {
			fmt.Fprintf(&b, "    %s\\ *) [ \"$COMP_CWORD\" = 2 ] && choices=%q ;;\n", one, strings.Join(two, " "))
		}
	}
	fmt.Fprintf(&b, "  esac; fi\n  COMPREPLY=($(compgen -W \"$choices\" -- \"$current\"))\n}\ncomplete -o default -F %s %s\n", function, c.name)
	return b.String()
}

// letter replaces a character that is not valid in a shell function name with an underscore.
func letter(r rune) rune {
	if (r >= 'a' && r <= 'z') || (r >= 'A' && r <= 'Z') || (r >= '0' && r <= '9') {
		return r
	}
	return '_'
}

// zshScript reuses the bash script through bashcompinit.
func zshScript(c *call) string {
	return "autoload -U +X bashcompinit && bashcompinit\n" + bashScript(c)
}

func fishScript(c *call) string {
	var b strings.Builder
	quote := func(s string) string {
		return "'" + strings.ReplaceAll(strings.ReplaceAll(s, `\`, `\\`), "'", `\'`) + "'"
	}
	first, second := words()
	fmt.Fprintf(&b, "complete -c %s -n '__fish_is_first_token' -f -a %s\n", c.name, quote(strings.Join(first, " ")))
	after := func(words string) string { // a test for the words that precede the one being completed
		return quote(fmt.Sprintf(`set -l words (commandline -opc); test "$words[2..]" = "%s"`, words))
	}
	for _, one := range first {
		if two := second[one]; two != nil {
			fmt.Fprintf(&b, "complete -c %s -n %s -f -a %s\n", c.name, after(one), quote(strings.Join(two, " ")))
		}
	}
	for _, v := range commands() {
		seen := quote(fmt.Sprintf(`set -l words (commandline -opc); string match -q -- "%s *" "$words[2..] "`, v.name))
		c.flagSet(v).VisitAll(func(f *flag.Flag) {
			value, text := flag.UnquoteUsage(f)
			needs := ""
			if value != "" {
				needs = " -r"
			}
			fmt.Fprintf(&b, "complete -c %s -n %s -o %s%s -d %s\n", c.name, seen, f.Name, needs, quote(text))
		})
	}
	return b.String()
}
