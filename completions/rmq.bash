# Completion of rmq for bash. The script asks rmq for the candidates.
_rmq_complete() {
    # bash splits words at `:` and `=`. Join the pieces that have no space between them.
    local rest=${COMP_LINE:0:COMP_POINT} words=() last=-1 at piece
    for ((at = 0; at <= COMP_CWORD; at++)); do
        if [[ $at == 0 || $rest == [[:space:]]* ]]; then
            rest=${rest#"${rest%%[![:space:]]*}"}
            last=$((last + 1))
        fi
        piece=${COMP_WORDS[at]}
        [[ $at == "$COMP_CWORD" ]] && piece=$rest
        rest=${rest:${#piece}}
        words[last]+=${piece//[\"\'\\]/}
    done

    # bash replaces only the last piece of the word, which it passes as $2.
    local kept=${words[last]%"${2//[\"\'\\]/}"} candidate
    COMPREPLY=()
    while IFS= read -r candidate || [[ $candidate ]]; do
        candidate=${candidate#"$kept"}
        # Names come from the cluster, and must not become commands of the shell.
        [[ $candidate == *[![:alnum:]_./:=,%@+~-]* && $piece != [\"\']* ]] &&
            printf -v candidate %q "$candidate"
        COMPREPLY+=("$candidate")
    done < <(RMQ_COMPLETE=bash _CLAP_IFS=$'\n' _CLAP_COMPLETE_INDEX=$last rmq -- "${words[@]}")

    if [[ ${COMPREPLY[0]-} == *[=/:] ]]; then
        compopt -o nospace 2>/dev/null
    fi
    return 0
}
complete -o bashdefault -o nosort -F _rmq_complete rmq 2>/dev/null ||
    complete -o bashdefault -F _rmq_complete rmq
