# Copies one pod's TLS files out of the Secret of all pods.  Usage: own-key.sh FROM TO POD [watch]
from=$1 to=$2 pod=$3
umask 077

copy() {
    for file in ca.crt "$pod.crt" "$pod.key"; do
        # The rename keeps a node from reading half a file.
        cmp -s "$from/$file" "$to/$file" || { cat "$from/$file" > "$to/.new" && mv "$to/.new" "$to/$file"; } || return
    done
}

[ "$4" = watch ] || { copy; exit; }
trap 'exit 0' TERM
# After a failed copy, the pod goes on with the files that it has.
while true; do
    copy
    sleep 2 &
    wait
done
