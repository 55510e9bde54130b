#compdef rmq
# Completion of rmq for zsh. The script asks rmq for the candidates.
_rmq_complete() {
    # zsh would quote the `~` of a candidate.
    if [[ $words[CURRENT] == '~'* ]]; then
        _files
        return
    fi
    local -a found open
    found=(${(f)"$(RMQ_COMPLETE=zsh _CLAP_IFS=$'\n' _CLAP_COMPLETE_INDEX=$((CURRENT - 1)) \
        rmq -- "${(@Q)words}" 2>/dev/null)"})
    # A folder and the key of a setting are followed by more text, not by a space.
    open=(${(M)found:#[^:]*[=/]})
    found=(${found:|open})
    _describe -V rmq found -- open -S ''
}
compdef _rmq_complete rmq

# From a folder in fpath, zsh runs this file at the first completion, which must work too.
if [[ $funcstack[1] == _rmq ]]; then
    _rmq_complete "$@"
fi
