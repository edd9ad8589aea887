//! `kubectl quorate site bootstrap`: allows the first site to bootstrap a new ensemble.

use kube::ResourceExt as _;
use quorate_crd::FOUND_ANNOTATION;

use super::site_of;
use crate::arguments::Found;
use crate::cluster::Cluster;
use crate::confirm::ask_confirmation;
use crate::failure::Failure;
use crate::status::observe;
use crate::text::sanitize;
use crate::view::{ObservedEnsemble, assemble};

pub(super) async fn run(cluster: &Cluster, args: &Found) -> Result<u8, Failure> {
    let name = &args.name;
    let object = cluster.ensemble(name).await?;
    if object.spec.suspend {
        return Err(cluster.suspended_error(name));
    }
    let observed = observe(cluster, object).await?;
    anstream::println!("{}", preview(&observed)?);
    let uid = observed.object.uid();
    let uid = uid.ok_or_else(|| Failure::Site(format!("the API server sent no UID for {name}")))?;
    if !args.yes && !ask_confirmation(name)? {
        return Err(Failure::Declined);
    }
    cluster.annotate(name, FOUND_ANNOTATION, &uid).await?;
    anstream::println!(
        "{name} may now start a new ensemble. To wait for it: kubectl wait zke/{name} -n {} --for=condition=Ready \
         --timeout=10m",
        cluster.namespace
    );
    Ok(0)
}

/// Describes the effect of the bootstrap. Fails on any sign that the ensemble already exists.
fn preview(observed: &ObservedEnsemble) -> Result<String, Failure> {
    let view = assemble(observed);
    let site = site_of(&view)?;
    let name = &view.name;
    let refusal = |why: String| {
        Failure::Site(format!(
            "{name} cannot start a new ensemble: {why}; see kubectl quorate status {name} -n {}",
            view.namespace
        ))
    };
    let status = observed.object.status.as_ref();
    let formation = status.and_then(|status| status.formation.as_ref());
    if formation.is_some_and(|formation| formation.complete) {
        return Err(refusal("it already belongs to one".to_owned()));
    }
    let reported = observed.reports().flat_map(|report| &report.config.voters);
    let listed = site.foreign_servers().map(|server| &server.server_id);
    let mut known = view.config_voters.iter().chain(reported).chain(listed);
    // A site has no members before its bootstrap is requested. Until then, any reported member belongs to an existing
    // ensemble, even if its id is in this site's range.
    let may_found = observed.object.annotations().get(FOUND_ANNOTATION)
        == observed.object.metadata.uid.as_ref();
    if let Some(id) = known.find(|id| !(may_found && site.owns(**id))) {
        return Err(refusal(format!(
            "it knows of {}, so it joins that server's ensemble",
            site.describe(*id)
        )));
    }
    let mut text = format!(
        "Site {} starts a new ensemble. Do this once, and in only one site: the other sites join it. Two ensembles \
         cannot be merged.",
        site.name
    );
    let seeds = observed.object.spec.site.iter().flat_map(|s| &s.seeds);
    let seeds: Vec<String> = seeds.map(|seed| sanitize(seed)).collect();
    if !seeds.is_empty() {
        text.push_str(&format!(
            "\nThe site has not learned of an ensemble from its seeds ({}). If one runs there, do not continue: \
             repair the connection instead.",
            seeds.join(", ")
        ));
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use serde_json::json;

    use super::*;
    use crate::mock_api;
    use crate::view::fixtures::{healthy, standby};

    #[test]
    fn bootstrap_preview_of_an_unjoined_cluster_warns_about_its_seed_servers() {
        let text = preview(&standby().not_joined().observed()).unwrap();
        for part in ["in only one site", "its seeds (zk-1.east.example.com)"] {
            assert!(text.contains(part), "{text}");
        }
    }

    #[test]
    fn multi_cluster_bootstrap_is_refused_without_spec_site_or_if_an_ensemble_already_exists() {
        let learned = standby().not_joined().with_report(10, |said| {
            said.serving = false;
        });
        let same_ids = standby()
            .not_joined()
            .with_report(10, |said| said.config.voters = vec![9]);
        for (made, part) in [
            (healthy(), "has no spec.site"),
            (standby(), "already belongs to one"),
            (learned, "it knows of server 1,"),
            (same_ids, "it knows of server 9,"),
        ] {
            let text = preview(&made.observed()).unwrap_err().to_string();
            assert!(text.contains(part), "{text}");
        }
    }

    #[tokio::test]
    async fn bootstrap_command_annotates_only_a_cluster_that_has_not_joined_an_ensemble() {
        for (made, expected) in [(standby().not_joined(), 1), (standby(), 0)] {
            let object = json!(made.observed().object);
            let patches = Arc::new(AtomicUsize::new(0));
            let counted = Arc::clone(&patches);
            let cluster = mock_api::cluster(move |method, path| {
                counted.fetch_add(usize::from(method == "PATCH"), Ordering::Relaxed);
                match path.ends_with("/pods") {
                    true => mock_api::list(Vec::new()),
                    false => Ok(object.clone()),
                }
            });
            let asked = Found {
                name: "orders".to_owned(),
                yes: true,
            };
            assert_eq!(run(&cluster, &asked).await.is_ok(), expected == 1);
            assert_eq!(patches.load(Ordering::Relaxed), expected);
        }
    }
}
