//! `kubectl quorate subtrees`: runs `quorate subtrees` in a ready pod, where it can read the admin token.

use kube::ResourceExt as _;
use quorate_zkcli::terminal::{self, Shape};

use crate::admin::CONTAINER;
use crate::arguments::{OutputFormat, Subtrees};
use crate::cluster::Cluster;
use crate::failure::Failure;
use crate::{exec, pods};

/// Prints the largest subtrees. Returns the exit code.
///
/// # Errors
/// Fails if the ensemble has no ready pod, the user may not execute commands in it, or the znode does not exist.
pub async fn run(cluster: &Cluster, args: &Subtrees) -> Result<u8, Failure> {
    cluster.ensemble(&args.name).await?;
    let pods = cluster.pods(&cluster.namespace, &args.name).await?;
    // The names of voters sort last, and voters lag less than observers.
    let pod = pods
        .iter()
        .filter(|pod| pods::is_ready(pod))
        .max_by_key(|pod| pod.name_any());
    let pod = pod.ok_or_else(|| Failure::NoPod {
        name: args.name.clone(),
        namespace: cluster.namespace.clone(),
    })?;
    let mut words = vec!["/quorate", "subtrees", "--data-dir=/data"];
    words.extend(args.output.map(|OutputFormat::Json| "--json"));
    words.extend(["--", &args.path]);
    let command: Vec<String> = words.into_iter().map(str::to_owned).collect();
    let output = exec::run(cluster, &pod.name_any(), CONTAINER, &command).await?;
    terminal::write_line(
        &mut std::io::stdout(),
        output.trim_end_matches('\n'),
        Shape::Lines,
    );
    Ok(0)
}
