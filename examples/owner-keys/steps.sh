# The commands of README.md, which explains each step. Start them with run.sh.

# Keep the profiles and the settings of mc in this directory.
export CGS_PROFILE_DIR="$PWD/profiles" MC_CONFIG_DIR="$PWD/mc" no_proxy=127.0.0.1
wait_for() {
    curl --silent --insecure --fail --retry 60 --retry-delay 1 --retry-all-errors "$1" > /dev/null ||
        { echo "$1 did not start. See node.log, vault.log or minio.log."; false; }
}

# Ada starts a service that issues ID tokens.
cgs node init service --founder ada --address 127.0.0.1:18080
cgs member keygen ada --dir service
(cd service && exec cgs node --config node.json) > node.log 2>&1 &
wait_for https://127.0.0.1:18080/node/ready/gov
cgs login ada --url https://127.0.0.1:18080 --service-cert service/service_cert.pem \
    --member-cert service/ada_cert.pem --member-key service/ada_privk.pem
cgs service verify --accept virtual-platform
cgs member activate
cgs service open

cgs oidc enable --vote
cgs oidc issuer set https://127.0.0.1:18443 --vote

# Birch and Cedar join.
for member in birch cedar; do
    cgs member keygen $member
    cgs member add $member --cert ${member}_cert.pem --vote
    cgs member invite $member --file for-$member.json
done
for member in birch cedar; do
    cgs login $member --invitation for-$member.json \
        --member-cert ${member}_cert.pem --member-key ${member}_privk.pem
    cgs service verify --accept virtual-platform
    cgs member activate
done

# Ada and Birch agree on a contract, and on Cedar as the operator of its clean room.
approve() (
    profile=$1
    shift
    shown=$(cgs --profile "$profile" review "$@" --output json) &&
        digest=$(python3 -c 'import json, sys; [item] = json.loads(sys.argv[1]); print(item["digest"])' "$shown") &&
        cgs --profile "$profile" review "$@" --approve --digest "$digest"
)
echo '{"purpose": "readmission rate by insurance plan"}' > trial.json
cgs --profile ada contract create trial --file trial.json --party ada --party birch \
    --reviewer ada --reviewer birch --recipient ada --recipient birch --first-reviewer birch
cgs --profile ada contract propose trial --vote
approve birch trial

cgs room keygen operator.key

cgs --profile ada policy propose trial --trusted-host operator.key.pub --operator Cedar --vote
approve birch trial

# Ada starts her vault and her storage.
mkdir vault
export VAULT_ADDR=https://127.0.0.1:18200 VAULT_CACERT="$PWD/vault/vault-ca.pem"
export VAULT_TOKEN=$(openssl rand -hex 16)
vault server -dev-tls -dev-tls-cert-dir=vault -dev-listen-address=127.0.0.1:18200 \
    -dev-root-token-id="$VAULT_TOKEN" -dev-no-store-token > vault.log 2>&1 &
wait_for $VAULT_ADDR/v1/sys/health

mkdir -p minio/certs/CAs mc/certs/CAs
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=minio \
    -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE \
    -keyout minio/certs/private.key -out minio/certs/public.crt
cp minio/certs/public.crt mc/certs/CAs
cp minio/certs/public.crt minio/certs/CAs
export AWS_ACCESS_KEY_ID=ada AWS_SECRET_ACCESS_KEY=$(openssl rand -hex 16)
unset AWS_SESSION_TOKEN
MINIO_ROOT_USER=$AWS_ACCESS_KEY_ID MINIO_ROOT_PASSWORD=$AWS_SECRET_ACCESS_KEY \
    MINIO_UPDATE=off MINIO_BROWSER=off \
    minio server minio/data --certs-dir minio/certs --address 127.0.0.1:19000 > minio.log 2>&1 &
wait_for https://127.0.0.1:19000/minio/health/cluster
export MC_HOST_minio=https://$AWS_ACCESS_KEY_ID:$AWS_SECRET_ACCESS_KEY@127.0.0.1:19000
mc mb minio/hospital

# Ada lets the contract's clean room sign in to both servers.
cgs --profile ada data store s3://hospital/trial --minio \
    --endpoint https://127.0.0.1:19000 --ca minio/certs/public.crt
cgs --profile ada data setup trial --allow-trusted-host --host-keys issuer \
    --vault $VAULT_ADDR --vault-ca "$VAULT_CACERT" --transit-key hospital > setup.sh
cat setup.sh

(cd issuer && exec openssl s_server -WWW -quiet -accept 127.0.0.1:18443 \
    -cert ../minio/certs/public.crt -key ../minio/certs/private.key) > issuer.log 2>&1 &
wait_for https://127.0.0.1:18443/.well-known/openid-configuration
sh -e setup.sh
wait_for https://127.0.0.1:19000/minio/health/cluster

# Ada's file goes to her bucket, and the service receives only her wrapped key.
echo person,readmitted > patients.csv
seq 1000 | awk '{ print $1 "," ($1 % 10 < 3 ? "yes" : "no") }' >> patients.csv
cgs --profile ada data provide trial patients.csv --allow-trusted-host

# Birch gives its key to the service, and its file to Cedar.
echo person,plan > claims.csv
seq 1000 | awk '{ print $1 "," ($1 % 2 ? "premium" : "basic") }' >> claims.csv
cgs --profile birch data provide trial claims.csv --to delivered --allow-trusted-host

# Cedar runs the clean room.
cgs --profile cedar room run trial --trusted-host-key operator.key --data-dir delivered \
    -- python3 readmissions.py

# Ada hosts the node, so she reviews the result last. Birch then opens it.
for owner in birch ada; do
    approve $owner trial rates.csv --file rates.csv.enc --to $owner-review.csv
    cat $owner-review.csv
done
cgs --profile birch result open trial rates.csv rates.csv.enc --to rates.csv

cgs --profile ada key-release list trial

# Ada seals her vault, so the clean room can no longer obtain her key.
vault operator seal

cgs --profile cedar room run trial --trusted-host-key operator.key --data-dir delivered \
    --wait 0 -- true || echo "The clean room did not start (exit code $?)."

kill $(jobs -p) && wait
