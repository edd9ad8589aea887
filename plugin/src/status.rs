//! `kubectl quorate status`: collects the state of ensembles and prints it as a tree, a table or JSON.

use std::collections::{BTreeMap, BTreeSet};
use std::io::IsTerminal as _;

use futures::{StreamExt as _, TryStreamExt as _};
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;
use quorate_crd::ZkEnsemble;
use serde::Serialize;

use crate::admin::{self, StatusError};
use crate::advice::next_steps;
use crate::arguments::{OutputFormat, Status};
use crate::cluster::{CONCURRENCY, Cluster};
use crate::failure::Failure;
use crate::forward;
use crate::operators;
use crate::pods;
use crate::tree;
use crate::view::{ObservedEnsemble, StatusResponse, View, assemble};

/// One ensemble in the output of `--output json`.
#[derive(Serialize)]
struct Summary {
    #[serde(flatten)]
    view: View,
    /// Suggested next steps for the user, most urgent first.
    next: Vec<String>,
}

/// Prints the status of one ensemble or of all ensembles, and returns the exit code.
///
/// # Errors
/// Fails if the ensemble does not exist or an API request fails. An unreachable server is shown in the output and is
/// not an error.
pub async fn run(cluster: &Cluster, args: &Status) -> Result<u8, Failure> {
    let objects = match &args.name {
        Some(name) => vec![cluster.ensemble(name).await?],
        None => cluster.ensembles(args.all_namespaces).await?,
    };
    let observe_all = futures::stream::iter(objects)
        .map(|object| observe(cluster, object))
        .buffered(CONCURRENCY)
        .try_collect::<Vec<_>>();
    let (observed, operators) = tokio::join!(observe_all, operators::discover(cluster));
    let mut views = Vec::new();
    for mut looked in observed? {
        let namespace = looked.object.namespace().unwrap_or_default();
        looked.no_operator = operators.inactive_reason(&namespace);
        views.push(assemble(&looked));
    }
    if args.output == Some(OutputFormat::Json) {
        let reported = views.into_iter().map(|view| Summary {
            next: next_steps(&view),
            view,
        });
        let ensembles: Vec<Summary> = reported.collect();
        let document = serde_json::json!({ "ensembles": ensembles });
        anstream::println!("{}", serde_json::to_string_pretty(&document)?);
        return Ok(0);
    }
    if views.is_empty() {
        let scope = if args.all_namespaces {
            "the cluster".to_owned()
        } else {
            format!(
                "namespace {:?} (use -A for all namespaces)",
                cluster.namespace
            )
        };
        anstream::println!("no ensembles in {scope}");
        return Ok(0);
    }
    let width = terminal_width();
    if args.all_namespaces {
        anstream::print!("{}", tree::draw_all(&views, width));
        return Ok(0);
    }
    let drawn: Vec<String> = views.iter().map(|view| tree::draw(view, width)).collect();
    anstream::print!("{}", drawn.join("\n"));
    Ok(0)
}

/// Like [`observe`], but fails if the user may not query the servers: the recorded status is no basis for a decision.
pub(crate) async fn observe_live(
    cluster: &Cluster,
    object: ZkEnsemble,
) -> Result<ObservedEnsemble, Failure> {
    let observed = observe(cluster, object).await?;
    let mut responses = observed.responses.values();
    if responses.any(|response| *response == StatusResponse::Forbidden) {
        return Err(forward::forbidden(&cluster.namespace));
    }
    Ok(observed)
}

/// Lists the ensemble's pods, then concurrently fetches each running server's status and the zones of the nodes.
///
/// # Errors
/// Fails if the pods cannot be listed.
pub async fn observe(cluster: &Cluster, object: ZkEnsemble) -> Result<ObservedEnsemble, Failure> {
    let namespace = object.namespace().unwrap_or_default();
    let pods = cluster.pods(&namespace, &object.name_any()).await?;
    let running: Vec<String> = pods
        .iter()
        .filter(|pod| pods::is_running(pod))
        .map(Pod::name_any)
        .collect();
    let queries = futures::stream::iter(running)
        .map(|pod| {
            let namespace = &namespace;
            async move {
                let answer = admin::status(cluster, namespace, &pod).await;
                (pod, answer)
            }
        })
        .buffer_unordered(CONCURRENCY)
        .collect::<Vec<_>>();
    let (answers, (zones, trouble)) = tokio::join!(queries, cluster.zones(&pods));
    let mut remarks: BTreeSet<String> = trouble.into_iter().collect();
    let answers: BTreeMap<String, StatusResponse> = answers
        .into_iter()
        .map(|(pod, answer)| {
            let answer = match answer {
                Ok(report) => StatusResponse::Received(Box::new(report)),
                Err(StatusError::Forbidden(why)) => {
                    remarks.insert(format!(
                        "the roles are taken from the status of the ensemble: {why}"
                    ));
                    StatusResponse::Forbidden
                }
                Err(StatusError::Unavailable(why)) => StatusResponse::Failed(why),
            };
            (pod, answer)
        })
        .collect();
    Ok(ObservedEnsemble {
        object,
        pods,
        zones,
        responses: answers,
        no_operator: None,
        remarks: remarks.into_iter().collect(),
    })
}

/// Returns the width of the terminal in columns, or `None` if stdout is not a terminal.
fn terminal_width() -> Option<usize> {
    let stdout = std::io::stdout();
    if !stdout.is_terminal() {
        return None;
    }
    let size = rustix::termios::tcgetwinsize(&stdout).ok()?;
    Some(usize::from(size.ws_col)).filter(|columns| *columns > 0)
}
