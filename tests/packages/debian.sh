#!/bin/sh
# Run by `cargo xtask install-test` as root of a fresh Debian that systemd has booted: installs cgs.deb from this directory,
# and runs services under the unit as an operator would.
set -eu
cd "$(dirname "$0")"

step() { echo "--- $*"; }
fail() { echo "FAILED: $*"; exit 1; }

# Creates a service, and opens it as its founder.
found() { # NAME PORT
    cgs node init "/var/lib/cgs/$1" --founder ada --address "127.0.0.1:$2"
    cp ada_cert.pem ada_enc_pubk.pem "/var/lib/cgs/$1"
    systemctl enable --now "cgs@$1"
    cgs login "$1" --url "https://127.0.0.1:$2" --service-cert "/var/lib/cgs/$1/service_cert.pem" \
        --member-cert ada_cert.pem --member-key ada_privk.pem
    cgs --profile "$1" service verify --accept virtual-platform >/dev/null
    cgs --profile "$1" member activate
    cgs --profile "$1" service open
}
soon() { # COMMAND
    for _ in $(seq 150); do "$@" && return; sleep .2; done
    return 1
}
process() { systemctl show --property=MainPID --value "cgs@$1"; }
listens() { bash -c "exec 3<>/dev/tcp/127.0.0.1/$1" 2>/dev/null; } # PORT
directory() { getent passwd "$1" | cut --delimiter=: --fields=6; } # USER
as() { # USER COMMAND
    user=$1
    shift
    runuser --user "$user" -- env --chdir="$(directory "$user")" HOME="$(directory "$user")" CGS_PASSPHRASE_FILE=passphrase \
        XDG_RUNTIME_DIR="/run/user/$(id --user "$user")" "$@"
}
# Gives a user of this machine the profile of ada at the first service.
log_in() { # USER
    install --owner="$1" --mode=600 ada_cert.pem ada_privk.pem passphrase /var/lib/cgs/first/service_cert.pem "$(directory "$1")"
    as "$1" cgs login ada --url https://127.0.0.1:8080 --service-cert service_cert.pem \
        --member-cert ada_cert.pem --member-key ada_privk.pem
}

step "install"
apt-get install --yes --no-install-recommends ./cgs.deb

step "manual and completions"
MANPAGER=cat man cgs-contract-propose | grep -q 'propose' || fail "no man page"
cgs --help | grep -q /usr/share/doc/cgs/html/index.html || fail "the help does not find the manual"
bash -c '. /usr/share/bash-completion/bash_completion; _completion_loader cgs; complete -p cgs' || fail "no completions"

step "a start without a configuration is refused, and leaves nothing"
systemctl start cgs@absent && fail "it started"
[ ! -e /var/lib/cgs/absent ] || fail "it left a directory"

step "the demo"
cgs demo --fast

step "a service moves to systemd as the installation guide describes"
cgs service create --name helio --address 127.0.0.1:8070 --accept virtual-platform
pid=$(cat service/node.pid)
kill "$pid"
soon test ! -e "/proc/$pid" || fail "its node does not stop"
mkdir -p /var/lib/cgs && mv service /var/lib/cgs/my-service
systemctl enable --now cgs@my-service
echo '"a draft"' | cgs --profile helio contract create moved --file - --allow-unreviewed || fail "it accepts no write"

step "two services"
echo "correct horse" >passphrase
export CGS_PASSPHRASE_FILE="$PWD/passphrase"
cgs member keygen ada --encryption-key --passphrase
found first 8080
found second 8090

step "a vote, decided by a script process"
echo '{"purpose": "trial"}' >contract.json
cgs --profile first contract create trial --file contract.json --allow-unreviewed
cgs --profile first contract propose trial --vote
cgs --profile first contract show trial | grep -q Accepted || fail "the contract is not accepted"

step "limits of the unit"
pid=$(process first)
for limit in 'NoNewPrivs:	1' 'Seccomp:	2' 'CapEff:	0000000000000000' 'CapBnd:	0000000000000000'; do
    grep -q "$limit" "/proc/$pid/status" || fail "no limit: $limit"
done
[ "$(stat --format=%U "/proc/$pid/mem")" = root ] || fail "the memory of the node can be read by its user"
[ "$(stat --format='%U %a' /var/lib/cgs/first)" = "cgs 700" ] || fail "others can read the state"
touch "/proc/$pid/root/var/lib/cgs/first/probe" || fail "the node cannot write its state"
rm /var/lib/cgs/first/probe
for place in /usr/probe /etc/probe /var/lib/probe /var/lib/cgs/probe; do
    ! touch "/proc/$pid/root$place" 2>/dev/null || fail "the node can write $place"
done
[ "$(ls "/proc/$pid/root/var/lib/cgs")" = first ] || fail "one node sees the state of the other"

step "a node that is killed comes back"
kill -KILL "$pid"
soon systemctl is-active cgs@first || fail "it did not"
cgs --profile first contract show trial | grep -q Accepted || fail "the contract is lost"

step "the desk of a company, behind a proxy, with a passphrase that systemd keeps"
useradd --system --create-home --home-dir /var/lib/cgs-desk cgs-desk
log_in cgs-desk
rm "$(directory cgs-desk)/passphrase"
mkdir /etc/cgs-desk
cgs agent init /etc/cgs-desk/desk.json
sed -i -e '/"desk_.*pem"/d' -e 's/"address": .*/"address": "127.0.0.1:443", "behind_proxy": true/' /etc/cgs-desk/desk.json
echo secret >/etc/cgs-desk/client_secret
chown -R cgs-desk /etc/cgs-desk
systemd-creds encrypt --name=passphrase passphrase /etc/cgs-desk/passphrase.cred
sed 's/^#\([A-Z]\)/\1/' cgs-desk.service >/etc/systemd/system/cgs-desk.service
systemctl enable --now cgs-desk
soon listens 443 || fail "it does not answer: $(journalctl --unit cgs-desk)"
soon test -s /etc/cgs-desk/desk/record.jsonl || fail "it keeps no record"
[ "$(stat --format=%U /etc/cgs-desk/desk/record.jsonl)" = cgs-desk ] || fail "it keeps no record"

step "the agent of a member"
useradd --create-home ada
log_in ada
loginctl enable-linger ada
as ada mkdir --parents .config/systemd/user
sed -e 's,%h/.cargo/bin/,/usr/bin/,' -e 's,^Restart=.*,&\nEnvironment=CGS_PASSPHRASE_FILE=%h/passphrase,' \
    cgs-agent.service >"$(directory ada)/.config/systemd/user/cgs-agent.service"
soon as ada systemctl --user daemon-reload || fail "ada has no service manager"
as ada systemctl --user enable --now cgs-agent
soon listens 8290 || fail "it does not answer: $(journalctl _SYSTEMD_USER_UNIT=cgs-agent.service)"

step "an upgrade restarts the nodes that ran"
systemctl stop cgs@second
pid=$(process first)
dpkg --install ./cgs.deb
soon systemctl is-active cgs@first || fail "the first does not run"
[ "$(process first)" != "$pid" ] || fail "the first still runs the replaced file"
pid=$(process first)
! systemctl is-active cgs@second || fail "the second was started"

step "removal"
systemctl disable --now cgs-desk
loginctl disable-linger ada
systemctl stop "user@$(id --user ada)"
userdel --remove ada
userdel --remove cgs-desk
rm -r /etc/cgs-desk /etc/systemd/system/cgs-desk.service
cgs --profile first contract show trial >/dev/null
apt-get purge --yes cgs
[ ! -e "/proc/$pid" ] || fail "a node still runs"
left=$(find / -xdev -name '*cgs*' -not -path '/root/*' -not -path '/var/log/*' -not -path '/var/cache/man/*')
[ "$left" = /var/lib/cgs ] || fail "it leaves $left"
[ -e /var/lib/cgs/first/ledger ] || fail "it deletes the ledger"

step "all passed"
