// Package completion supplements the shell completion scripts that cobra generates.
package completion

import "strings"

// BashWords returns shell code to append to a program's bash completion script, so that the script also works
// without the package bash-completion.
func BashWords(program string) string { return strings.ReplaceAll(bashWords, "PROGRAM", program) }

// bashWords redefines the script's function that depends on bash-completion, if that package is not loaded. Readline
// splits words at colons and equals signs, as in 127.0.0.1:2379. The new function joins the parts again.
const bashWords = `
if ! declare -F _get_comp_words_by_ref >/dev/null 2>&1; then
    __PROGRAM_init_completion()
    {
        local i rest=$COMP_LINE trimmed
        words=() cword=0
        for i in "${!COMP_WORDS[@]}"; do
            trimmed=${rest#"${rest%%[![:space:]]*}"}
            if (( i > 0 )) && [[ $trimmed == "$rest" && -n $rest ]]; then
                words[${#words[@]}-1]+=${COMP_WORDS[i]}
            else
                words+=("${COMP_WORDS[i]}")
            fi
            rest=${trimmed#"${COMP_WORDS[i]}"}
            (( i == COMP_CWORD )) && cword=$(( ${#words[@]} - 1 ))
        done
        cur=${words[cword]} prev=${words[cword-1]}
    }
fi
`
