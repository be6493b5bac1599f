# The world of the manual: a network, people, and what has happened before a page begins. Each function that a block names
# (with=…) starts from there.
set -eu -o pipefail
started=0
stays=()

# The addresses 10.x.x.x belong to this machine: one on the loopback interface makes all of them local.
python3 -IS - <<'END'
import fcntl, socket, struct
with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as any_socket:
    SIOCSIFFLAGS, SIOCSIFADDR, UP_AND_RUNNING = 0x8914, 0x8916, 0x41
    fcntl.ioctl(any_socket, SIOCSIFFLAGS, struct.pack("16sH14x", b"lo", UP_AND_RUNNING))
    address = socket.inet_aton("10.0.0.5")
    fcntl.ioctl(any_socket, SIOCSIFADDR, struct.pack("16sHH4s8x", b"lo:1", socket.AF_INET, 0, address))
END

# as PERSON [MACHINE]: each person has a home with their own profiles. Files are on the desk that they share, unless they work at
# another machine.
as() {
    export HOME="$world/people/$1"
    local place="$world/at/${2:-desk}"
    [ -d "$HOME" ] && [ -d "$place" ] || mkdir -p "$HOME" "$place"
    cd "$place"
}

# ended CODE EXPECTED
ended() {
    [ "$1" = "$2" ] || { echo "ended with exit code $1, and the page says $2"; exit 1; }
}

# stays PLACE: remembers the command that was started last.
stays() {
    stays+=("$! $started $1")
}

# Fails if a command that was to stay has failed, or shows what those that stay have said when the page fails.
at_the_end() {
    local one pid number place
    # So that a start that is refused is noticed.
    [ ${#stays[@]} = 0 ] || sleep 0.5
    for one in "${stays[@]}"; do
        read -r pid number place <<< "$one"
        kill -0 "$pid" 2> /dev/null || wait "$pid" || { echo "$place has failed"; exit 1; }
    done
    trap - EXIT
}
trap 'echo "ended with exit code $?"; tail -n 30 "$world"/stays-* 2> /dev/null' EXIT

until_ready() {
    until curl --silent --insecure --fail "https://${1:-10.0.0.5:8080}/node/ready/gov"; do sleep 0.05; done
}

# keys_of NAME: what `cgs member keygen` writes. Each member has the same keys on all pages, since they take time to generate.
keys_of() {
    cp --preserve=mode "$world/keys/$1"_* .
}

# found NAME: the operator's machine runs a service that this member has founded.
found() {
    as helio server
    cgs node init . --founder "$1" --address 10.0.0.5:8080 --accept virtual-platform
    keys_of "$1"
    start_node
    cp service_cert.pem "$world/at/desk/"
    mv "$1"_* "$world/at/desk/"
    as "$1"
    cgs login "$1" --url https://10.0.0.5:8080 --service-cert service_cert.pem \
        --member-cert "$1_cert.pem" --member-key "$1_privk.pem"
    cgs service verify --accept virtual-platform
    cgs member activate
    cgs service open
}

# Approves each proposal that waits for the current actor.
approve_proposals() {
    local id
    for id in $(command cgs status --output json | sed -n 's/.*"cgs .*proposal show \([0-9a-f]*\)".*/\1/p' | sort -u); do
        command cgs review "$id" --approve --digest "$(command cgs review "$id" | sed -n 's/^to reject: .* --digest //p; s/^to approve: .* --digest //p')"
    done
}

# join NAME SPONSOR OTHERS...: the sponsor adds a member, and the others vote for it.
join() {
    local name=$1 sponsor=$2 other
    shift 2
    as "$name"
    keys_of "$name"
    as "$sponsor"
    cgs member add "$name" --cert "${name}_cert.pem" --encryption-key "${name}_enc_pubk.pem" --vote
    for other in "$@"; do
        as "$other"
        approve_proposals
    done
    as "$sponsor"
    cgs member invite "$name" --file "for-$name.json"
    as "$name"
    cgs login "$name" --invitation "for-$name.json" \
        --member-cert "${name}_cert.pem" --member-key "${name}_privk.pem"
    cgs service verify --accept virtual-platform
    cgs member activate
}

# agree NAME...: these members read what was proposed, and vote for it.
agree() {
    local name
    for name in "$@"; do
        as "$name"
        approve_proposals
    done
}

# From now on all others read each proposal that somebody makes with --vote, and agree.
everybody_agrees() {
    cgs() {
        command cgs "$@"
        case " $* " in
            *" --vote "*) others_vote >&2 ;;
        esac
    }
}

# Those who are no members, or have voted, have nothing to show.
others_vote() (
    unset CGS_PROFILE
    speaker=$HOME
    for person in "$world"/people/*; do
        [ "$person" != "$speaker" ] || continue
        as "${person##*/}"
        if command cgs proposal show > /dev/null 2>&1; then
            approve_proposals
        fi
    done
)

# Ada, Birch and Cedar have a service.
service() {
    mkdir -p "$world/at/desk"
    found ada
    join birch ada
    join cedar ada birch
}

# A running service with Ada as its only member.
quickstart_service() {
    as ada
    cgs node init my-service --founder ada
    (cd my-service && keys_of ada)
    (cd my-service && exec cgs node --config node.json) >> "$world/node.log" 2>&1 &
    until_ready 127.0.0.1:8080
    cgs login ada --url https://127.0.0.1:8080 --service-cert my-service/service_cert.pem \
        --member-cert my-service/ada_cert.pem --member-key my-service/ada_privk.pem
    cgs service verify --accept virtual-platform
    cgs member activate
    cgs service open
}

two_members() {
    quickstart_service
    join birch ada
}

# The contract from docs/members/join.md.
pledge_is_proposed() {
    as ada
    echo 'Neither party will sell the data.' | cgs contract create pledge --file - --text --allow-unreviewed
    cgs contract propose pledge --vote
}

pledge_is_accepted() {
    pledge_is_proposed
    agree birch
}

# The members of "Run a pilot".
pilot_service() {
    mkdir -p "$world/at/desk"
    found helio
    join ada helio
    join birch helio ada
}

birch_agrees() {
    agree birch
}

sidecar_is_ready() {
    until curl --silent --fail localhost:8300/ready; do sleep 0.05; done
}

export EDITOR='sed -i s/5/20/'

service_with_helio() {
    mkdir -p "$world/at/desk"
    found ada
    join birch ada
    join helio ada birch
}

ada_and_birch_agree() {
    agree ada birch
}

# Any digest will do, because the node is never started.
host_data_is_computed() {
    HOST_DATA=$(printf '%064d' 1)
}

# A synthetic release replaces the one that the guide downloads.
release_is_fetched() {
    as helio
    cp -r "$project/tests/data/deployment/synthetic/release" release
}

trial_is_written() {
    as ada
    echo '{"purpose": "readmissions by postcode", "smallest group": 5}' > trial.json
}

# The policy for the genuine evidence of the project.
policy_is_written() {
    as ada
    cp "$project/tests/data/attestation/caci/encryption/attestation.json" .
    cat > policy.json <<'END'
{
  "x-ms-sevsnpvm-hostdata": ["73973b78d70cc68353426de188db5dfc57e5b766e399935fb73a61127ea26d20"],
  "x-ms-sevsnpvm-is-debuggable": [false],
  "uvm_endorsements-did": ["did:x509:0:sha256:I__iuL25oXEVFdTP_aBLx_eT1RPHbCQ_ECBQfYZpt9s::eku:1.3.6.1.4.1.311.76.59.1.2"],
  "uvm_endorsements-feed": ["ContainerPlat-AMD-UVM"]
}
END
}

start_node() {
    as helio server
    cgs node --config node.json >> "$world/node.log" 2>&1 &
    node=$!
    until_ready
}

stop_node() {
    kill "$node"
    wait "$node"
}

restart() {
    stop_node
    start_node
}

all_confirm() {
    for member in birch cedar; do
        as "$member"
        cgs member confirm-restart
    done
}

machine_is_lost() {
    as ada
    cgs service backup backup
    cgs service certificate > service_cert.pem
    stop_node
    rm -r "$world/at/server"
}

# Then the members have proven that they can open their shares, and the copy has that.
members_rehearse() {
    local name
    for name in ada birch; do
        as "$name"
        cgs member rehearse
    done
    as ada
    rm -r -f backup
    cgs service backup backup
}

cedar_helps_to_recover() {
    as cedar
    cgs member recover --url https://10.0.0.6:8080 &
}

ready_at_new_address() {
    until_ready 10.0.0.6:8080
}

open_at_new_address() {
    until curl --silent --insecure --fail https://10.0.0.6:8080/node/ready/app; do sleep 0.05; done
}

others_agree() {
    agree birch cedar
}

# The three have a contract with a policy that the genuine evidence meets. Birch reviews results before Ada.
trial_is_accepted() {
    trial_is_written
    policy_is_written
    cgs contract create trial --file trial.json --party ada --party birch --party cedar \
        --reviewer ada --reviewer birch --recipient ada --recipient birch --first-reviewer birch
    cgs contract propose trial --policy policy.json --vote
    others_agree
}

# A clean room of the contract: the genuine evidence of one, which comes with its key.
sidecar_runs() {
    as room
    cgs sidecar --endpoint https://10.0.0.5:8080 --service-cert service_cert.pem --contract trial \
        --attestation-report attestation.json > pin.json 2> "$world/sidecar.log" &
    sidecar_is_ready
}

service_with_history() {
    service
    trial_is_accepted
    as ada
    ln -s "$project/tools" tools
    echo key | cgs secret put trial data-key
    sidecar_runs
    curl --silent --fail -X POST localhost:8300/secrets/ada/data-key
}

model_is_built() {
    as ada
    echo weights > model.tar
}

roots_are_there() {
    as ada
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 30 -subj "/CN=roots" -keyout /dev/null -out roots.pem
}

# The certificate of a portal, and its secret at the provider.
desk_has_its_files() {
    as ada
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 30 -subj "/CN=desk" \
        -addext subjectAltName=DNS:desk.ada.example -keyout desk_privk.pem -out desk_cert.pem
    echo secret > client_secret
}

desk_answers() {
    until curl --silent --insecure --fail https://127.0.0.1/ready; do sleep 0.05; done
}

# Firmware, kernel and initial file system of a guest.
guest_is_built() {
    as ada
    cp "$project/tests/data/deployment/launch/firmware.bin" AMDSEV.fd
    echo kernel > vmlinuz
    echo files > room.img
    echo '{"room.img": "sha256 of the file"}' > files.json
}

ada_has_keys() {
    as ada
    keys_of ada
}

# Two releases of the guest images, with small stand-ins for the boot files. `tests/guest` boots the real images.
guest_images_are_built() {
    as ada
    local directory role
    for directory in image new-image; do
        mkdir "$directory"
        cp "$project/tests/data/deployment/launch/firmware.bin" "$directory/firmware"
        echo "$directory" | tee "$directory/kernel" > "$directory/initrd"
        for role in node:cgs-node clean-room:cgs-sidecar jobs:cgs-sidecar; do
            (cd "$directory" && sha256sum firmware kernel initrd) | jq --raw-input --null-input --arg role "$role" '
                [inputs | split("  ") | {(.[1]): {file: .[1], sha256: .[0]}}] | add
                | ($role | split(":")) as [$role, $program]
                | . + {format: 1, role: $role, version: "0.2.0", commandLine: "console=ttyS0"}
                | .programs = {($program): .initrd.sha256}
                | if $role == "jobs" then . + {environment: .initrd.sha256, unpackedMiB: 900} else . end
            ' > "$directory/${role%:*}-0.2.0-amd64.guest.json"
        done
    done
}

# The contract's text, the tables and the job of "Run a pilot".
pilot_files_are_written() {
    as ada
    echo "Only totals for whole wards leave the clean room." > study.md
    { echo patient,ward; seq -f p%g,heart 40; } > patients.csv
    { echo patient,amount; seq -f p%g,120 40; } > claims.csv
    echo "SELECT ward, sum(amount) AS spent FROM patients JOIN claims USING (patient) GROUP BY ward" > spend.sql
}

# The service of these pages has no TEE, so it cannot have anchors.
anchors_are_omitted() {
    cgs() {
        local word words=()
        for word in "$@"; do [ "$word" = --anchor ] || words+=("$word"); done
        command cgs "${words[@]}"
    }
}

# What genpolicy does: the policy of the pod is in its annotation.
pod_has_its_policy() {
    as ada
    local policy
    policy=$(printf 'algorithm = "sha256"\nversion = "0.1.0"\n[data]\n"policy.rego" = "package agent_policy"\n' | gzip | base64 --wrap 0)
    local annotations=io.katacontainers.config.hypervisor
    printf 'metadata:\n  annotations:\n    %s: %s\n    %s: %s\n' "$annotations.cc_init_data" "$policy" \
        "$annotations.kernel_params" agent.guest_components_rest_api=all > pod.yaml
    printf 'spec:\n  runtimeClassName: kata-qemu-snp\n  containers:\n    - resources: {limits: {cpu: 1200m}}\n' >> pod.yaml
    echo "console=ttyS0 agent.guest_components_rest_api=all" > command-line
    cp room.img kata.initrd
}

there_are_data() {
    as ada
    mkdir patients
    seq 48211 > patients/vitals.csv
}

data_are_stored() {
    there_are_data
    cgs data provide trial patients --to .
    rm -r patients
}

# Cedar has joined without a key for a recovery share.
recovery_key_is_missing() {
    as cedar
    mv cedar_enc_privk.pem cedar_enc_pubk.pem "$HOME"
}

# What an editor does.
entry_is_in_the_text() {
    as ada
    sed -i '/^contracts:/r entry.yaml' agreement/consortium.yaml
}

# From now on, commands that ask for a confirmation run on a terminal, where the person agrees.
prompts_are_answered() {
    cgs() {
        local answers
        case "$*" in
            "member invite birch.pem") answers=$(as birch; command cgs join --name birch --output json | jq -r .code) ;;
            "join birch-invitation.json"*) answers=$'y\ny\n' ;;
            review*) answers=approve ;;
            *) command cgs "$@"; return ;;
        esac
        script --quiet --return --command "cgs ${*@Q}" /dev/null <<< "$answers"
    }
}

result_is_submitted() {
    sidecar_runs
    echo 1000 > count.txt
    cgs result submit count.txt --summary "Number of patients" --to count.txt.enc
}

# With everything on that machine, except the spare key.
key_is_lost() {
    as ada
    rm -r "$HOME/.config/cgs"
    mkdir lost
    mv ada_privk.pem ada_enc_privk.pem ada-2_* lost
}
