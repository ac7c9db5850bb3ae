//! `evermind cluster rollout`: replaces the pods of the Helm chart's `StatefulSet`.

use std::process::ExitCode;
use std::time::Duration;

use evermind_client::Client;
use evermind_process::exit::Failure;
use evermind_process::runtime::single_threaded;
use evermind_process::say;
use http::{Method, StatusCode};
use serde_json::{Value, json};

use super::kubernetes::{Kubernetes, check_name};
use super::ok_to_stop;
use super::poll::Progress;
use crate::cli::output;
use crate::cli::status_connection::StatusConnection;

const QUERY_INTERVAL: Duration = Duration::from_secs(1);
/// The timeout of one `ok-to-stop` check, after which the pod to replace is chosen again.
const SPARE_WAIT: Duration = Duration::from_secs(30);

/// Replace the outdated pods of a StatefulSet
///
/// The Helm chart runs this command in a Job, for a StatefulSet with the update strategy OnDelete.
/// It deletes one pod at a time, once every updated pod is ready and `ok-to-stop` agrees. A pod
/// that is not ready goes first. The only pod of a single node is deleted at once. Waits without a
/// time limit, and exits with code 0 when all pods are updated and ready.
#[derive(Debug, clap::Args)]
#[allow(clippy::doc_markdown, reason = "the help is plain text")]
pub(super) struct Args {
    /// Name of the StatefulSet, in the namespace of this pod
    #[arg(value_name = "STATEFULSET")]
    name: String,
    #[command(flatten)]
    connection: StatusConnection,
}

#[derive(Debug, PartialEq, Eq)]
enum Step {
    Done,
    Wait(String),
    Replace {
        pod: String,
        uid: Value,
        is_only_pod: bool,
    },
}

pub(super) fn run(args: &Args) -> Result<ExitCode, Failure> {
    check_name("StatefulSet", &args.name)?;
    let api = Kubernetes::in_cluster("`cluster rollout`")?;
    let (client, is_operator) = args.connection.client_of_all()?;
    single_threaded()?.block_on(roll_out(&api, &args.name, (&client, is_operator)))?;
    output::line(&format!("all pods of {} are updated and ready", args.name))?;
    Ok(ExitCode::SUCCESS)
}

async fn roll_out(api: &Kubernetes, set: &str, cluster: (&Client, bool)) -> Result<(), Failure> {
    let mut progress = Progress::new();
    loop {
        let step = observe(api, set).await?;
        match &step {
            Step::Done => return Ok(()),
            Step::Wait(why) => progress.report(why),
            Step::Replace {
                pod,
                uid,
                is_only_pod,
            } => {
                let verdict = if *is_only_pod {
                    Ok(())
                } else {
                    ok_to_stop::check(cluster, Some(pod), SPARE_WAIT).await?
                };
                if let Err(why) = verdict {
                    progress.report(&format!(
                        "not replacing {pod}: {why}\nhint: if only the new revision can bring a majority back, delete the broken pods yourself"
                    ));
                // The check takes seconds, in which the last new pod may have failed.
                } else if observe(api, set).await? == step {
                    say!("evermind: replacing {pod}");
                    let options = json!({ "preconditions": { "uid": uid } });
                    call(api, Method::DELETE, ("pods", pod), Some(options)).await?;
                    progress = Progress::new();
                }
            }
        }
        tokio::time::sleep(QUERY_INTERVAL).await;
    }
}

/// Reads the `StatefulSet` called `name` and its pods, and returns the next step.
async fn observe(api: &Kubernetes, name: &str) -> Result<Step, Failure> {
    let set = call(api, Method::GET, ("statefulsets", name), None).await?;
    let replicas = set["spec"]["replicas"].as_u64().ok_or_else(|| {
        Failure::new(format!("this pod's namespace has no StatefulSet {name}"))
            .hint("`kubectl get statefulsets` shows the names")
    })?;
    let mut pods = Vec::new();
    for ordinal in 0..replicas {
        let name = format!("{name}-{ordinal}");
        let pod = call(api, Method::GET, ("pods", &name), None).await?;
        pods.push((name, pod));
    }
    Ok(next_step(&set, &pods))
}

/// Decides from a `StatefulSet` and its pods by ordinal, which are `null` if they do not exist.
fn next_step(set: &Value, pods: &[(String, Value)]) -> Step {
    if set["status"]["observedGeneration"] != set["metadata"]["generation"] {
        return Step::Wait("Kubernetes has not computed the new revision yet".to_owned());
    }
    let mut outdated = Vec::new();
    for (name, pod) in pods {
        let metadata = &pod["metadata"];
        let mut conditions = pod["status"]["conditions"].as_array().into_iter().flatten();
        let is_ready = conditions.any(|one| one["type"] == "Ready" && one["status"] == "True");
        if pod.is_null() || !metadata["deletionTimestamp"].is_null() {
            return Step::Wait(format!("waiting for Kubernetes to create a new {name}"));
        }
        if metadata["labels"]["controller-revision-hash"] != set["status"]["updateRevision"] {
            outdated.push((is_ready, name, &metadata["uid"]));
        } else if !is_ready {
            return Step::Wait(format!("{name} has the new revision, but is not ready"));
        }
    }
    // The others may be unable to spare a ready pod until the one that is down has been replaced.
    let next = outdated.iter().rev().min_by_key(|(is_ready, ..)| *is_ready);
    next.map_or(Step::Done, |&(_, pod, uid)| Step::Replace {
        pod: pod.clone(),
        uid: uid.clone(),
        is_only_pod: pods.len() == 1,
    })
}

/// Sends a request for one object. Returns `null` if the object is gone, or another has its name.
async fn call(
    api: &Kubernetes,
    method: Method,
    (resource, name): (&str, &str),
    body: Option<Value>,
) -> Result<Value, Failure> {
    let group = if resource == "pods" {
        "api"
    } else {
        "apis/apps"
    };
    let path = format!("{resource}/{name}");
    match api.call(method, group, &path, body).await? {
        (status, body) if status.is_success() => Ok(body),
        (StatusCode::NOT_FOUND | StatusCode::CONFLICT, _) => Ok(Value::Null),
        (status, body) => {
            let why = body["message"].as_str().unwrap_or_default();
            Err(Failure::new(format!("cannot use {path}: {status}: {why}")).hint(
                "the pod's service account must get the StatefulSet, and get and delete its pods",
            ))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each letter is a pod: `o` outdated, `n` new, `t` terminating, `-` missing. Upper case is not
    /// ready. Returns the pod to replace, or the reason to wait.
    fn decide(letters: &str, observed_generation: u64) -> String {
        let set = json!({
            "metadata": { "generation": 2 },
            "status": { "observedGeneration": observed_generation, "updateRevision": "n" },
        });
        let pod = |(ordinal, letter): (usize, char)| {
            let ready = if letter.is_uppercase() {
                "False"
            } else {
                "True"
            };
            let pod = json!({
                "metadata": {
                    "labels": { "controller-revision-hash": letter.to_ascii_lowercase() },
                    "deletionTimestamp": (letter == 't').then_some("now"),
                },
                "status": { "conditions": [{ "type": "Ready", "status": ready }] },
            });
            let pod = if letter == '-' { Value::Null } else { pod };
            (format!("p-{ordinal}"), pod)
        };
        let pods: Vec<_> = letters.chars().enumerate().map(pod).collect();
        match next_step(&set, &pods) {
            Step::Done => "done".to_owned(),
            Step::Wait(why) => why,
            Step::Replace { pod, .. } => pod,
        }
    }

    #[test]
    fn a_pod_that_is_down_goes_first_and_an_unfinished_replacement_stops_the_rollout() {
        for (pods, expected) in [
            ("ooo", "p-2"),
            ("oon", "p-1"),
            ("Oon", "p-0"),
            ("nnn", "done"),
            ("OON", "p-2 has the new revision, but is not ready"),
            ("oooNn", "p-3 has the new revision, but is not ready"),
            ("too", "waiting for Kubernetes to create a new p-0"),
            ("n-n", "waiting for Kubernetes to create a new p-1"),
        ] {
            assert_eq!(decide(pods, 2), expected, "{pods}");
        }
        assert!(decide("nnn", 1).contains("not computed"));
    }
}
