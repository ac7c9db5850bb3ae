//! `evermind licences` and `evermind keys`: the life of a licence and its API keys, and errors with
//! hints.

use std::fs;
use std::process::Command;
use std::time::{Duration, SystemTime};

use evermind_api::{Secret, SecretKind};
use serde_json::{Value, json};

use crate::harness::client::Client;
use crate::harness::command::{Ended, run};
use crate::harness::process::{EVERMIND, evermind, stripped};
use crate::harness::{TestCluster, until};

const EXIT_TIMEOUT: Duration = Duration::from_secs(40);
/// The documented codes of `evermind keys --help`.
const USAGE: i32 = 2;
const NO_SUCH: i32 = 3;
const REFUSED: i32 = 77;

fn operator(cluster: &TestCluster, arguments: &[&str]) -> Ended {
    let mut command = asking(cluster, arguments);
    command.env("EVERMIND_ADMIN_TOKEN", &cluster.admin_token);
    run(command, EXIT_TIMEOUT)
}

fn team(cluster: &TestCluster, licence_key: &str, arguments: &[&str]) -> Ended {
    let mut command = asking(cluster, arguments);
    command.env("EVERMIND_LICENCE_KEY", licence_key);
    run(command, EXIT_TIMEOUT)
}

fn asking(cluster: &TestCluster, arguments: &[&str]) -> Command {
    let mut command = evermind();
    command
        .args(arguments)
        .env("EVERMIND_BASE_URL", cluster.urls());
    command
}

/// The output of a successful command, without the line end.
#[track_caller]
fn output(ended: &Ended) -> String {
    assert!(ended.status.success(), "{ended:?}");
    ended.stdout.trim_end().to_owned()
}

fn only_licence(cluster: &TestCluster, name: &str) -> Value {
    let listed = operator(cluster, &["licences", "list", "--json"]).json();
    let licences = listed["licences"].as_array().expect("licences");
    let mut named = licences.iter().filter(|licence| licence["name"] == name);
    let licence = named
        .next()
        .unwrap_or_else(|| panic!("no {name}: {listed}"));
    assert!(named.next().is_none(), "two of {name}: {listed}");
    licence.clone()
}

#[test]
fn a_licence_is_issued_used_and_revoked() {
    let cluster = TestCluster::start();
    let create = [
        "licences",
        "create",
        "--tenant=team-a",
        "--name",
        "team a",
        "--quota",
        "1000",
    ];
    let created = operator(&cluster, &create);
    let licence_key = output(&created);
    assert!(licence_key.starts_with("evl_") && !licence_key.contains('\n'));
    let licence = only_licence(&cluster, "team a");
    let id = licence["id"].as_str().expect("an id");
    assert!(created.stderr.contains(id), "{created:?}");
    assert!(!created.stderr.contains(&licence_key), "{created:?}");

    let made = team(&cluster, &licence_key, &["keys", "create"]);
    let api_key = output(&made);
    assert!(api_key.starts_with("evk_") && !api_key.contains('\n'));
    let again = team(
        &cluster,
        "",
        &["keys", "create", "-l", &licence_key, "--json"],
    )
    .json();
    assert_ne!(again["apiKey"], api_key);

    let mut acquire = asking(&cluster, &["lock", "acquire", "job", "--lease", "60s"]);
    acquire.env("EVERMIND_API_KEY", &api_key);
    output(&run(acquire, EXIT_TIMEOUT));
    let shown = operator(&cluster, &["licences", "show", id, "--json"]).json();
    assert_eq!(shown["usage"]["used"], 1, "{shown}");
    assert_eq!(shown["usage"]["limit"], 1000, "{shown}");
    let keys = shown["keys"].as_array().expect("keys");
    assert_eq!(keys.len(), 2, "{shown}");
    assert!(
        keys[0]["lastUsed"].is_string() && keys[1]["lastUsed"].is_null(),
        "{shown}"
    );
    let text = output(&operator(&cluster, &["licences", "show", id]));
    assert!(text.contains("1 of 1000 since"), "{text}");
    for secret in [&api_key, &licence_key] {
        assert!(!text.contains(secret) && !shown.to_string().contains(secret.as_str()));
    }

    // The key is piped in, so that it does not appear in the process list.
    let mut shell = stripped(Command::new("sh"));
    shell.args([
        "-c",
        "printf '%s\\n' \"$KEY\" | \"$EVERMIND\" keys delete -",
    ]);
    shell
        .env("KEY", &api_key)
        .env("EVERMIND", &*EVERMIND)
        .env("EVERMIND_LICENCE_KEY", &licence_key);
    shell.env(
        "EVERMIND_BASE_URL",
        format!("http://{}", cluster.addresses()[1]),
    );
    output(&run(shell, EXIT_TIMEOUT));
    for id in [1, 2, 3] {
        let deleted = Client {
            api_key: api_key.clone(),
            ..cluster.client(id)
        };
        assert_eq!(deleted.get("/v1/locks/job").status, 401, "on node {id}");
    }
    // Deleting a key twice succeeds, because the first response may have been lost.
    output(&team(&cluster, &licence_key, &["keys", "delete", &api_key]));
    let others = team(
        &cluster,
        &licence_key,
        &["keys", "delete", &cluster.api_key],
    );
    others.failed(NO_SUCH, "no such API key");

    let revoked = output(&operator(&cluster, &["licences", "revoke", id]));
    assert!(revoked.contains(id), "{revoked}");
    let mut list = asking(&cluster, &["licences", "list", "--admin-token-file"]);
    list.arg(cluster.dir().join("admin-token"));
    let listed = output(&run(list, EXIT_TIMEOUT));
    assert!(listed.starts_with("ID "), "{listed}");
    let line = listed
        .lines()
        .find(|line| line.starts_with(id))
        .expect("its line");
    assert!(
        line.contains("team a") && line.contains("revoked"),
        "{listed}"
    );
    team(&cluster, &licence_key, &["keys", "create"]).failed(REFUSED, "revoked");
    let ended = run(
        {
            let mut show = asking(&cluster, &["lock", "show", "job"]);
            show.env("EVERMIND_API_KEY", again["apiKey"].as_str().expect("a key"));
            show
        },
        EXIT_TIMEOUT,
    );
    ended.failed(REFUSED, "licence");
}

#[test]
fn a_licence_is_updated_and_its_keys_stay() {
    let cluster = TestCluster::start();
    let create = [
        "licences",
        "create",
        "--tenant=team-a",
        "--name",
        "team a",
        "--quota",
        "1",
    ];
    let licence_key = output(&operator(&cluster, &create));
    let api_key = output(&team(&cluster, &licence_key, &["keys", "create"]));
    let id = only_licence(&cluster, "team a")["id"].to_string();
    let id = id.trim_matches('"');
    let acquire = |lock| {
        let mut acquire = asking(&cluster, &["lock", "acquire", lock, "--lease", "60s"]);
        acquire.env("EVERMIND_API_KEY", &api_key);
        run(acquire, EXIT_TIMEOUT)
    };
    output(&acquire("one"));
    assert!(acquire("two").stderr.contains("quota"), "1 of 1 is used");

    let update = |flags: &[&str]| {
        let arguments = [&["licences", "update", id], flags].concat();
        operator(&cluster, &arguments)
    };
    let updated = output(&update(&["--quota", "none", "--expires", "2999-01-31"]));
    assert!(
        updated.contains("expires   2999-01-31") && updated.contains("attempts  1 since"),
        "{updated}"
    );
    output(&acquire("two"));
    let updated = update(&["--name", "crew", "--expires", "never", "--json"]).json();
    assert_eq!(updated["name"], "crew");
    assert_eq!(updated["usage"]["used"], 2, "{updated}");
    assert!(updated["expires"].is_null() && updated["limit"].is_null());
    let nothing = update(&[]);
    assert_eq!(nothing.status.code(), Some(USAGE), "{nothing:?}");
    update(&["--expires", "2020-01-01"]).failed(USAGE, "future");

    // Another one with the same name is allowed, and reported.
    let second = operator(
        &cluster,
        &["licences", "create", "--tenant=crew", "--name", "crew"],
    );
    output(&second);
    let warning = format!("warning: {id} is also named \"crew\"");
    assert!(second.stderr.contains(&warning), "{second:?}");

    // Repeating a delete or a revoke reports that it was already done.
    let delete = [
        "licences",
        "delete-key",
        id,
        updated["keys"][0]["id"].as_str().unwrap(),
    ];
    assert!(output(&operator(&cluster, &delete)).starts_with("deleted key_"));
    assert!(output(&operator(&cluster, &delete)).ends_with("was already deleted"));
    let revoke = ["licences", "revoke", id];
    assert!(output(&operator(&cluster, &revoke)).starts_with("revoked lic_"));
    assert!(output(&operator(&cluster, &revoke)).ends_with("was already revoked"));
    update(&["--quota", "5"]).failed(REFUSED, "revoked");
}

#[test]
fn a_name_stands_for_its_licence() {
    let cluster = TestCluster::start_alone();
    cluster.succeeds("licences create --name payments --tenant payments");
    let key = cluster.succeeds("keys create --licence payments");
    assert!(key.stderr.contains("--licence lic_2"), "{key:?}");
    cluster.succeeds("licences create --name payments --tenant payments");
    let show = |name| cluster.operate(&format!("licences show {name} --json"));
    show("payments").failed(USAGE, "lic_2 or lic_3");
    show("nobody").failed(NO_SUCH, "no licence has this id or name");

    cluster.succeeds("licences revoke lic_2");
    assert_eq!(show("payments").json()["id"], "lic_3");
    assert!(!cluster.operate("licences revoke payments").status.success());
}

#[test]
fn a_team_deletes_only_its_own_keys_by_id() {
    let cluster = TestCluster::start_alone();
    let licence_key = output(&operator(
        &cluster,
        &["licences", "create", "--tenant=a", "--name", "a"],
    ));
    let keys = |arguments: &[&str]| team(&cluster, &licence_key, &[&["keys"], arguments].concat());
    let api_key = output(&keys(&["create"]));
    let listed = keys(&["list", "--json"]).json();
    let id = listed["keys"][0]["id"].as_str().unwrap();
    let by_secret = operator(&cluster, &["licences", "delete-key", "lic_2", &api_key]);
    by_secret.failed(USAGE, "its id is needed");

    for _ in 0..2 {
        output(&keys(&["delete", id]));
        assert_eq!(
            cluster.client_with(1, &api_key).get("/v1/locks").status,
            401
        );
    }
    keys(&["delete", "key_1"]).failed(NO_SUCH, "no such API key");
    assert_eq!(cluster.client(1).get("/v1/locks").status, 200);
}

#[test]
fn a_revocation_lists_the_locks_and_freezes_that_stay() {
    let cluster = TestCluster::start_alone();
    cluster.succeeds("licences create --name a --tenant default");
    let create = "keys create --licence lic_2 --allow acquire --allow long_lease --allow freeze";
    let own = cluster.client_with(1, cluster.succeeds(create).stdout.trim());
    let long = |key: &str| json!({ "key": key, "noExpiry": true });
    own.take("short", "u", 600_000);
    let ending = json!({ "key": "ending", "reason": "r", "expiresIn": 600_000 });
    for answer in [
        own.acquire(&long("migration")),
        cluster.client(1).acquire(&long("foreign")),
        own.post(
            "/v1/freezes",
            &json!({ "prefix": "deploy/", "reason": "r" }),
        ),
        own.post("/v1/freezes", &ending),
    ] {
        assert!(answer.status < 300, "{answer}");
    }

    let text = cluster.succeeds("licences revoke lic_2").stdout;
    let names = ["migration", "deploy/", "short", "foreign", "ending"];
    let are_listed = names.map(|name| text.contains(name));
    assert_eq!(are_listed, [true, true, false, false, false], "{text}");
    let again = cluster.succeeds("licences revoke lic_2 --json").json();
    assert_eq!(again["longLocks"][0]["key"], "migration");
    assert_eq!(again["freezes"][0]["prefix"], "deploy/");
}

#[test]
fn keys_are_created_and_deleted_during_a_failover() {
    let cluster = TestCluster::start();
    let created = operator(
        &cluster,
        &["licences", "create", "--tenant=a", "--name", "a"],
    );
    let licence_key = output(&created);
    cluster.kill(cluster.leader());
    let api_key = output(&team(&cluster, &licence_key, &["keys", "create"]));
    for id in cluster.running() {
        let made = Client {
            api_key: api_key.clone(),
            ..cluster.client(id)
        };
        assert_eq!(made.get("/v1/cluster").status, 200, "on node {id}");
    }
    // The command may try the dead node first.
    output(&team(&cluster, &licence_key, &["keys", "delete", &api_key]));
    let id = only_licence(&cluster, "a")["id"]
        .as_str()
        .unwrap()
        .to_owned();
    let shown = operator(&cluster, &["licences", "show", &id, "--json"]).json();
    assert_eq!(shown["apiKeys"], 0, "one was created, and deleted: {shown}");
}

#[test]
fn invalid_arguments_are_rejected_without_a_request() {
    // Nothing listens on this port: a request would fail after 30 s with exit code 69.
    let without_cluster = |arguments: &[&str]| {
        let mut command = evermind();
        command
            .args(arguments)
            .env("EVERMIND_BASE_URL", "http://127.0.0.1:1");
        run(command, Duration::from_secs(10))
    };
    let licence = Secret::new(SecretKind::LicenceKey).unwrap();
    let api_key = Secret::new(SecretKind::ApiKey).unwrap();
    let mistyped = |key: &str| format!("{}8", &key[..key.len() - 1]);
    let (bad_licence, bad_key) = (mistyped(licence.text()), mistyped(api_key.text()));
    for (arguments, what) in [
        (&["keys", "create"][..], "no licence key"),
        (
            &["keys", "create", "--licenceKey", &bad_licence],
            "mistyped",
        ),
        (
            &["keys", "create", "--licence-key", api_key.text()],
            "this is an API key",
        ),
        (
            &["keys", "delete", &bad_key, "-l", licence.text()],
            "mistyped",
        ),
        (&["keys", "delete", "-", "-l", licence.text()], "stdin"),
        (&["licences", "list"], "no admin token"),
        (
            &["licences", "list", "--admin-token", "a-short-one"],
            "admin token",
        ),
        (
            &["licences", "list", "--admin-token-file", "/nowhere/token"],
            "/nowhere/token",
        ),
    ] {
        let ended = without_cluster(arguments);
        ended.failed(USAGE, what);
        assert!(ended.stdout.is_empty(), "{ended:?}");
        for secret in [bad_licence.as_str(), &bad_key, "a-short-one"] {
            assert!(!ended.stderr.contains(secret), "{ended:?}");
        }
    }
    let ended = without_cluster(&["keys", "create", "--licensekey", licence.text()]);
    assert_eq!(ended.status.code(), Some(USAGE), "{ended:?}");
    assert!(
        ended.stderr.contains("--licence-key"),
        "the similar flag is suggested: {ended:?}"
    );
}

#[test]
fn refused_requests_have_hints() {
    let cluster = TestCluster::start();
    let stranger = "0123456789abcdef0123456789abcdef";
    let ended = run(
        asking(&cluster, &["licences", "list", "--admin-token", stranger]),
        EXIT_TIMEOUT,
    );
    ended.failed(REFUSED, "admin token");
    let ended = operator(&cluster, &["licences", "show", "lic_9999"]);
    ended.failed(NO_SUCH, "no licence");
    let ended = operator(&cluster, &["licences", "create", "--name", "a"]);
    assert_eq!(ended.status.code(), Some(USAGE), "{ended:?}");
    assert!(ended.stderr.contains("--tenant default"), "{ended:?}");
    for arguments in [
        &["--name", "", "--tenant", "a"][..],
        &["--name", "a", "--tenant", "no:colons"],
        &["--name", "a", "--tenant", "a", "--expires", "tomorrow"],
        &["--name", "a", "--tenant", "a", "--expires", "2020-01-01"],
    ] {
        let create = [&["licences", "create"][..], arguments].concat();
        operator(&cluster, &create).failed(USAGE, "error: ");
    }
    let unknown = Secret::new(SecretKind::LicenceKey).unwrap();
    let ended = team(&cluster, unknown.text(), &["keys", "create", "--json"]);
    ended.failed(REFUSED, "licence key");
    assert_eq!(ended.json()["code"], "licence_inactive");
    assert!(!format!("{ended:?}").contains(unknown.text()));
}

#[test]
fn a_node_does_not_start_with_a_weak_admin_token() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("token");
    fs::write(&file, "admin\n").unwrap();
    let mut command = evermind();
    command.args(["serve", "--seeds", "127.0.0.1:1"]);
    command.arg("--data-dir").arg(dir.path().join("data"));
    command.arg("--admin-token-file").arg(&file);
    let ended = run(command, EXIT_TIMEOUT);
    ended.failed(USAGE, "openssl rand -hex 32");
    assert!(!dir.path().join("data").exists(), "nothing was opened");
}

#[test]
fn a_limited_key_opens_its_own_locks_until_it_expires() {
    let cluster = TestCluster::start();
    let licence_key = output(&operator(
        &cluster,
        &["licences", "create", "--tenant=t", "--name", "t"],
    ));
    let made = |more: &[&str]| {
        let words = [&["keys", "create"][..], more].concat();
        let api_key = output(&team(&cluster, &licence_key, &words));
        // Every node checks it.
        [1, 2, 3].map(|id| Client {
            api_key: api_key.clone(),
            ..cluster.client(id)
        })
    };
    let at_once = |key: &str| json!({"key": key, "uuid": "u", "retryAttempts": 0});
    for worker in made(&["--name", "worker", "--prefix", "jobs/"]) {
        assert_eq!(worker.acquire(&at_once("jobs/1")).status, 200);
        let refused = worker.acquire(&at_once("payroll"));
        assert_eq!(refused.status, 403, "{refused}");
        assert_eq!(refused.json()["code"], "forbidden");
        assert_eq!(worker.get("/v1/locks?key=payroll").status, 403);
        assert_eq!(worker.get("/v1/locks?prefix=jobs/").status, 200);
        assert_eq!(worker.get("/v1/locks").status, 403);
        assert_eq!(worker.release("jobs/1", "u").status, 200);
    }
    for reader in made(&["--allow", "read"]) {
        assert_eq!(reader.get("/v1/locks").status, 200);
        assert_eq!(reader.acquire(&at_once("jobs/1")).status, 403);
    }
    let soon = SystemTime::now() + Duration::from_secs(3);
    let soon = humantime::format_rfc3339_seconds(soon).to_string();
    for late in made(&["--expires", &soon]) {
        until("the key has expired", EXIT_TIMEOUT, || {
            (late.acquire(&at_once("jobs/2")).status == 401).then_some(())
        });
        assert_eq!(late.get("/v1/locks").status, 401);
    }
    let listed = output(&team(&cluster, &licence_key, &["keys", "list"]));
    assert!(
        listed.contains("worker") && listed.contains("jobs/"),
        "{listed}"
    );
}

#[test]
fn the_admin_token_creates_lists_and_deletes_the_keys_of_every_licence() {
    let cluster = TestCluster::start_alone();
    let keys = |words: &[&str]| operator(&cluster, &[&["keys"], words].concat());
    output(&operator(
        &cluster,
        &["licences", "create", "--tenant=a", "--name", "a"],
    ));
    let created = keys(&["create", "--licence", "lic_2", "--json"]).json();
    let [id, secret] = ["id", "apiKey"].map(|field| created[field].as_str().unwrap());

    let listed = output(&keys(&["list"]));
    assert!(listed.contains("key_1") && listed.contains(id), "{listed}");
    let own = keys(&["list", "--licence", "lic_2", "--json"]).json();
    assert_eq!(own["licences"][0]["keys"][0]["id"], id);

    output(&keys(&["delete", id]));
    assert_eq!(cluster.client_with(1, secret).get("/v1/locks").status, 401);
    keys(&["delete", id]).failed(NO_SUCH, "already be deleted");
    output(&keys(&["delete", id, "--licence", "lic_2"]));
}

#[test]
fn the_admin_token_deletes_a_leaked_key_by_its_text() {
    let cluster = TestCluster::start_alone();
    cluster.succeeds("licences create --name a --tenant a");
    let created = cluster.succeeds("keys create --licence a --json").json();
    let [id, secret] = ["id", "apiKey"].map(|field| created[field].as_str().unwrap());
    let delete = |flags: &str| {
        let script = format!(r#"printf '%s\n' "$KEY" | "$0" keys delete {flags} -"#);
        let mut shell = cluster.operator_as(stripped(Command::new("sh")), &["-c", &script]);
        shell.arg(&*EVERMIND).env("KEY", secret);
        let ended = run(shell, EXIT_TIMEOUT);
        assert!(!format!("{ended:?}").contains(secret));
        ended
    };
    let status = || cluster.client_with(1, secret).get("/v1/locks").status;

    delete("--licence lic_1").failed(NO_SUCH, &format!("this is {id} of lic_2"));
    assert_eq!(status(), 200);
    assert!(output(&delete("")).starts_with(&format!("deleted {id} of lic_2")));
    assert_eq!(status(), 401);
    delete("").failed(NO_SUCH, "already be deleted");
    let audit = cluster.succeeds("audit").stdout;
    let is_deletion = |line: &str| line.contains("delete") && line.contains(id);
    assert!(audit.lines().any(is_deletion), "{audit}");
    assert!(!audit.contains(secret));
}
