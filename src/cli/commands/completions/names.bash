
# Keys, members, sessions and locks come from the cluster.
_copycat_names() {
    local names name
    if ! names=$("$1" completions bash --line "${COMP_LINE:0:COMP_POINT}" 2>/dev/null); then
        _copycat "$@"
        return
    fi
    # bash replaces only the part of a word behind its last colon.
    local kept=${COMP_LINE:0:COMP_POINT-${#2}}
    kept=${kept##* }
    COMPREPLY=()
    compopt +o default +o bashdefault 2>/dev/null
    while IFS= read -r name; do
        [[ $name == */ ]] && compopt -o nospace 2>/dev/null
        [[ $name ]] && printf -v name %q "${name#"$kept"}" && COMPREPLY+=("$name")
    done <<<"$names"
    return 0
}
complete -F _copycat_names -o bashdefault -o default copycat
