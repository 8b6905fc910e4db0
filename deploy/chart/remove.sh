# Removes the machines NAME-N from N = COUNT on, the last one first.  Usage: remove.sh NAME COUNT
machines=$(eraft machine list)
for number in $(echo "$machines" | sed -n "s/^$1-\([0-9]*\) .*/\1/p" | sort -rn); do
    if [ "$number" -ge "$2" ]; then eraft machine remove "$1-$number"; fi
done
