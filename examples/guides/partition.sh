#!/bin/sh
# Cuts this machine off the network, except for SSH. It needs nftables, and root.
#
#   partition.sh cut SECONDS    the partition ends by itself after that time
#   partition.sh heal
#
# Choose a time that is longer than the fault. If a login needs the network, as with LDAP, "heal" cannot log in, and
# only that time ends the partition.
#
# Containers are cut off too, unless their packets bypass the host's IP stack, as on a macvlan interface. A UDP send
# fails at once, so DNS queries fail where a real partition would make them hang.
set -eu
SSH_PORT=22

# A table must exist before it can be deleted.
remove_table='table inet pyro_partition
delete table inet pyro_partition'

case "${1:-} $#" in
"cut 2")
    # To nftables a time of 0 means forever.
    if ! [ "$2" -gt 0 ] 2>/dev/null; then
        echo "partition.sh: the time is $2: give whole seconds above 0, such as 60" >&2
        exit 2
    fi
    # The kernel removes the elements of the set when their time is up, and then no rule drops anything.
    nft -f - <<RULES
$remove_table
table inet pyro_partition {
    set cut {
        type nf_proto
        flags timeout
        elements = { ipv4 timeout ${2}s, ipv6 timeout ${2}s }
    }
    chain drop_if_cut {
        icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert, nd-router-advert } accept
        meta nfproto @cut drop
    }
    chain input {
        type filter hook input priority -10
        iif lo accept
        tcp dport $SSH_PORT accept
        jump drop_if_cut
    }
    chain output {
        type filter hook output priority -10
        oif lo accept
        tcp sport $SSH_PORT accept
        jump drop_if_cut
    }
    chain containers {
        type filter hook forward priority -10
        jump drop_if_cut
    }
}
RULES
    ;;
"heal 1")
    echo "$remove_table" | nft -f -
    ;;
*)
    echo "usage: partition.sh cut SECONDS | heal" >&2
    exit 2
    ;;
esac
