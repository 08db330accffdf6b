_copycat() {
    # Keys, members, sessions and locks come from the cluster.
    local names
    if names=$($words[1] completions zsh --line "$words[1,CURRENT]" 2>/dev/null); then
        local -a all=(${(f)names})
        compadd -S '' -- ${(M)all:#*/}
        compadd -- ${all:#*/}
        return 0
    fi
