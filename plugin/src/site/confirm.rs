//! `kubectl quorate site confirm-no-promotion`: lets the servers that wait for a silent site continue.

use crate::arguments::ConfirmNoPromotion;
use crate::blocked::{DATA_DIR, observe, reports};
use crate::cluster::Cluster;
use crate::confirm::ask_confirmation;
use crate::exec::{self, CONTAINER};
use crate::failure::Failure;
use crate::text::sanitize;
use crate::view::ObservedEnsemble;

pub(super) async fn run(cluster: &Cluster, args: &ConfirmNoPromotion) -> Result<u8, Failure> {
    let name = &args.name;
    let pods = waiting_pods(&observe(cluster, name).await?);
    if pods.is_empty() {
        return Err(Failure::Site(format!(
            "no server of {name} waits for a silent site; see kubectl quorate status {name} -n {}",
            cluster.namespace
        )));
    }
    anstream::println!(
        "Another site has not answered since these servers started: {}. If it was promoted meanwhile, both sides \
         will serve, and two clients can hold the same lock.",
        pods.join(", ")
    );
    if !args.yes && !ask_confirmation(name)? {
        return Err(Failure::Declined);
    }
    let command = ["/quorate", "confirm-no-promotion", "--data-dir", DATA_DIR].map(str::to_owned);
    for pod in pods {
        // Once a quorum serves, the other servers follow it without a confirmation.
        match exec::run(cluster, &pod, CONTAINER, &command).await {
            Ok(effect) => anstream::println!("{pod}: {}", sanitize(effect.trim())),
            Err(_) if !waiting_pods(&observe(cluster, name).await?).contains(&pod) => {
                anstream::println!("{pod}: no longer reports that it waits");
            }
            Err(failure) => return Err(failure),
        }
    }
    Ok(0)
}

fn waiting_pods(observed: &ObservedEnsemble) -> Vec<String> {
    let waiting = reports(observed)
        .filter(|(_, report)| (report.blocker.as_ref()).is_some_and(|b| b.awaits_silent_site()));
    waiting.map(|(pod, _)| pod.to_owned()).collect()
}
