
# Keys, members, sessions and locks come from the cluster.
function __fish_copycat_names
    set -g __fish_copycat_found (copycat completions fish --line (commandline -cp) 2>/dev/null)
end
complete -c copycat -f -n __fish_copycat_names -a '$__fish_copycat_found'
