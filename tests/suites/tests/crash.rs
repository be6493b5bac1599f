//! Kills a node with SIGKILL at random moments. Acknowledged writes must persist under their transaction IDs, and other
//! writes must persist completely or not at all.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use suites::{
    API_VERSION, Api, Consortium, KeyFolder, Node, Result, SeededRng, Settings, chunks, python, repository, run,
    scratch,
};
use tokio::task::JoinSet;

const WRITERS: usize = 64;
/// Enough kills to include each kind: under load, while a chunk closes, and while the node resumes. `cargo xtask seeds`
/// sets a larger number in `CGS_KILLS`.
const KILLS: u64 = 8;
/// A chunk size small enough to complete a chunk every few batches, so that many kills happen while a chunk is being
/// closed.
const TINY_CHUNK: &str = "24KB";
/// Number of rounds between verifications of the whole ledger. Any corruption persists, so the next verification still
/// detects it.
const ROUNDS_PER_VERIFICATION: u64 = 8;
/// Number of concurrent readers that check the contracts after a restart.
const READERS: usize = 8;
/// Maximum number of writes per round, in case the kill is delayed on a slow machine.
const WRITES_PER_ROUND: u64 = 100;

/// The state that a contract should have after a restart.
#[derive(Default, Clone)]
struct ExpectedContract {
    /// The version and data of the last acknowledged write.
    answered: Option<(String, Value)>,
    /// The data of a later write that received no response.
    open: Option<Value>,
}

type ExpectedContracts = BTreeMap<String, ExpectedContract>;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn d40_acknowledged_writes_survive_sigkill() -> Result<()> {
    let mut dice = SeededRng::roll()?;
    let directory = scratch("crash")?;
    let keys = KeyFolder::generate(&directory.join("keys"))?;
    let consortium = Consortium::from_keys(&keys)?;
    let settings = Settings { chunk_size: TINY_CHUNK.to_owned(), ..Settings::on_free_port()? };
    let mut node = Node::prepare(&directory.join("node"), keys.path(), settings)?;
    node.start().await?;
    consortium.activate_and_open(&node).await?;

    let kills: u64 = std::env::var("CGS_KILLS").ok().map_or(Ok(KILLS), |text| text.parse())?;
    let mut book = ExpectedContracts::new();
    let mut killed = 0;
    let mut round = 0;
    let count_answered = |book: &ExpectedContracts| book.values().filter(|known| known.answered.is_some()).count();
    // A busy machine acknowledges fewer writes in each round, so it can need further rounds.
    while killed < kills || (count_answered(&book) <= WRITERS && killed < 3 * kills) {
        let mut writing = start_writers(&node, &consortium, &book, round)?;
        tokio::time::sleep(dice.millis(5, 400)).await;
        if round % 3 == 1 {
            wait_for_chunk_close(&node).await?;
        }
        node.kill()?;
        killed += 1;
        while let Some(known) = writing.join_next().await {
            book.extend(known??);
        }
        if round % 4 == 2 {
            killed += kill_during_resume(&mut node, &mut dice).await?;
        }
        node.start().await?;
        reconcile_after_restart(&node, &consortium, &mut book, round).await?;
        round += 1;
        if round % ROUNDS_PER_VERIFICATION == 0 {
            node.verify_ledger()?.expect_success("cgs ledger verify")?;
        }
    }
    node.verify_ledger()?.expect_success("cgs ledger verify")?;
    let answered = count_answered(&book);
    println!("{killed} kills, {round} rounds under load, {answered} contracts, all there");
    assert!(answered > WRITERS, "the load was too small to say anything: {answered} contracts");
    check(&node, &consortium, book).await?;
    node.stop().await?;
    verify_with_python(&node)?;
    let closed = chunks::read(&node.ledger())?.len();
    println!("{closed} transactions verified by the Python package of CCF");
    Ok(())
}

/// Before the service is open, the members send their governance requests one at a time. The node is killed after each
/// acknowledged request, and sometimes during a request.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn kill_before_opening_loses_no_acknowledged_request() -> Result<()> {
    let mut dice = SeededRng::roll()?;
    let directory = scratch("crash-before-open")?;
    let keys = KeyFolder::generate(&directory.join("keys"))?;
    let consortium = Consortium::from_keys(&keys)?;
    let mut node = Node::prepare(&directory.join("node"), keys.path(), Settings::on_free_port()?)?;
    node.start().await?;

    for (number, member) in consortium.members.iter().enumerate() {
        consortium.acknowledge(&node.api(None)?, member).await?;
        restart(&mut node, &mut dice).await?;
        let members = node.api(None)?.get(&format!("/gov/service/members?{API_VERSION}")).await?.json()?;
        let active = members["value"]
            .as_array()
            .map_or(0, |list| list.iter().filter(|member| member["status"] == "Active").count());
        assert_eq!(active, number + 1, "after the ack of {}", member.name);
    }
    let certificate = std::fs::read_to_string(node.service_certificate())?;
    let open = suites::action("transition_service_to_open", &json!({"next_service_identity": certificate}));
    let created = consortium.propose(&node.api(None)?, 0, &[open]).await?.json()?;
    let proposal = created["proposalId"].as_str().unwrap_or_default().to_owned();
    restart(&mut node, &mut dice).await?;
    let path = format!("/gov/members/proposals/{proposal}?{API_VERSION}");
    let after = node.api(None)?.get(&path).await?.expect_status(200)?.json()?;
    assert_eq!(after["proposalState"], "Open");

    for member in 0..consortium.members.len() {
        consortium.accept(&node.api(None)?, member, &proposal).await?;
        restart(&mut node, &mut dice).await?;
    }
    let member = node.api(Some(consortium.first()))?;
    member.put("/app/contracts/first", &json!({"data": 1})).await?.expect_status(200)?;
    node.stop().await?;
    node.verify_ledger()?.expect_success("cgs ledger verify")?;
    verify_with_python(&node)
}

async fn restart(node: &mut Node, dice: &mut SeededRng) -> Result<()> {
    node.kill()?;
    kill_during_resume(node, dice).await?;
    node.start().await
}

/// Starts the node and kills it during startup, up to three times. Returns the number of kills.
async fn kill_during_resume(node: &mut Node, dice: &mut SeededRng) -> Result<u64> {
    let times = 1 + dice.below(3);
    for _ in 0..times {
        node.spawn()?;
        tokio::time::sleep(dice.millis(0, 150)).await;
        if node.has_exited()? {
            return Err(format!("the node refused to resume:\n{}", node.log_tail()).into());
        }
        node.kill()?;
    }
    Ok(times)
}

/// Waits up to one second for the number of complete ledger chunks to change.
async fn wait_for_chunk_close(node: &Node) -> Result<()> {
    let complete = || -> Result<usize> { Ok(std::fs::read_dir(node.ledger())?.count()) };
    let before = complete()?;
    let started = Instant::now();
    while complete()? == before && started.elapsed() < Duration::from_secs(1) {
        // Use a blocking sleep, because Tokio's timer has millisecond resolution. The writers run on other threads, so
        // they are not blocked.
        std::thread::sleep(Duration::from_micros(100));
    }
    Ok(())
}

fn start_writers(
    node: &Node,
    consortium: &Consortium,
    book: &ExpectedContracts,
    round: u64,
) -> Result<JoinSet<Result<ExpectedContracts>>> {
    let mut writing = JoinSet::new();
    for writer in 0..WRITERS {
        let member = &consortium.members[writer % consortium.members.len()];
        let api = node.api(Some(member))?;
        let own = format!("w{writer}-");
        let mine = book.iter().rfind(|(id, _)| id.starts_with(&own));
        let mine = mine.map(|(id, known)| (id.clone(), known.clone()));
        writing.spawn(write(api, own, mine, round));
    }
    Ok(writing)
}

/// Writes contracts on one connection until a request gets no response. Every third write updates the previous
/// contract, and the other writes create new contracts.
async fn write(
    api: Api,
    own: String,
    last: Option<(String, ExpectedContract)>,
    round: u64,
) -> Result<ExpectedContracts> {
    let mut book = ExpectedContracts::from_iter(last.clone());
    let mut last = last.and_then(|(id, known)| Some((id, known.answered?.0)));
    for count in 0..WRITES_PER_ROUND {
        let data = json!({"round": round, "count": count, "text": "x".repeat(300)});
        let (id, mut body) = match last.take() {
            Some((id, version)) if count % 3 == 0 => (id, json!({"version": version})),
            _ => (format!("{own}{round:04}-{count:04}"), json!({})),
        };
        body["data"] = data.clone();
        book.entry(id.clone()).or_default().open = Some(data.clone());
        let Ok(answer) = api.put(&format!("/app/contracts/{id}"), &body).await else {
            return Ok(book);
        };
        if answer.status == 503 {
            return Ok(book);
        }
        let version = answer.expect_status(200)?.transaction.ok_or("an answer without its transaction id")?;
        book.insert(id.clone(), ExpectedContract { answered: Some((version.clone(), data)), open: None });
        last = Some((id, version));
    }
    Ok(book)
}

/// After a restart, checks every contract written in this round, and determines which unacknowledged writes persisted.
async fn reconcile_after_restart(
    node: &Node,
    consortium: &Consortium,
    book: &mut ExpectedContracts,
    round: u64,
) -> Result<()> {
    let api = node.api(Some(consortium.first()))?;
    let this_round = format!("-{round:04}-");
    let touched = book.extract_if(.., |id, known| known.open.is_some() || id.contains(&this_round)).collect();
    book.extend(check(node, consortium, touched).await?);
    book.retain(|_, known| known.answered.is_some());
    let listed: BTreeSet<String> = list(&api).await?;
    let expected: BTreeSet<String> = book.keys().cloned().collect();
    let extra: Vec<_> = listed.difference(&expected).collect();
    let lost: Vec<_> = expected.difference(&listed).collect();
    assert!(extra.is_empty() && lost.is_empty(), "listed but not readable: {extra:?}; readable, not listed: {lost:?}");
    Ok(())
}

async fn list(api: &Api) -> Result<BTreeSet<String>> {
    let list = api.get("/app/contracts").await?.expect_status(200)?.json()?;
    let ids = list["value"].as_array().ok_or("no list of contracts")?;
    Ok(ids.iter().filter_map(|item| item["id"].as_str().map(str::to_owned)).collect())
}

/// Checks that a contract contains the data from its last acknowledged write or from a later unacknowledged write.
async fn check_contract(api: &Api, id: &str, known: &mut ExpectedContract) -> Result<()> {
    let answer = api.post(&format!("/app/contracts/{id}")).await?;
    let open = known.open.take();
    if answer.status == 404 {
        assert!(known.answered.is_none(), "{id} is lost: {:?} was answered", known.answered);
        return Ok(());
    }
    let contract = answer.expect_status(200)?.json()?;
    let version = contract["version"].as_str().unwrap_or_default().to_owned();
    let answered = known.answered.as_ref().is_some_and(|(was, data)| *was == version && *data == contract["data"]);
    if !answered {
        assert_eq!(Some(&contract["data"]), open.as_ref(), "{id} is neither {:?} nor what was sent", known.answered);
        known.answered = Some((version.clone(), contract["data"].clone()));
    }
    let status = api.get(&format!("/node/tx?transaction_id={version}")).await?.json()?;
    assert_eq!(status["status"], "Committed", "{id} at {version}");
    Ok(())
}

/// Checks the contracts over several connections, and returns them with the outcome of each unacknowledged write
/// resolved.
async fn check(node: &Node, consortium: &Consortium, contracts: ExpectedContracts) -> Result<ExpectedContracts> {
    let mut readers = JoinSet::new();
    let mut checked = ExpectedContracts::new();
    let contracts: Vec<(String, ExpectedContract)> = contracts.into_iter().collect();
    for part in contracts.chunks(contracts.len().div_ceil(READERS).max(1)) {
        let api = node.api(Some(consortium.first()))?;
        let mut part = part.to_vec();
        readers.spawn(async move {
            for (id, known) in &mut part {
                check_contract(&api, id, known).await?;
            }
            Ok::<_, suites::Failure>(part)
        });
    }
    while let Some(part) = readers.join_next().await {
        checked.extend(part??);
    }
    Ok(checked)
}

fn verify_with_python(node: &Node) -> Result<()> {
    let script = repository().join("tests/interop/ledger.py");
    let mut command = Command::new(python());
    let finished = run(command.arg(script).arg(node.ledger()).arg("--secret-chain"))?;
    finished.expect_success("tests/interop/ledger.py")?;
    Ok(())
}
