//! Detects the controllers and deployment tools that would recreate the old StatefulSet, and generates instructions to
//! pause them during a migration and to decommission them afterwards.

use kube::ResourceExt;

use crate::Installation;

/// A controller or deployment tool that manages the old StatefulSet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Owner {
    /// A `ZookeeperCluster` of Pravega's operator, which the Solr operator also uses.
    Pravega(String),
    /// A `ZookeeperCluster` of Stackable's operator.
    Stackable(String),
    /// An owner reference to any other controller's object: kind and name.
    Controller(String, String),
    /// A Helm release.
    Helm(String),
    /// An Argo CD Application, or a Flux HelmRelease or Kustomization: the tool's name and the object's name.
    GitOps(&'static str, String),
}

const PRAVEGA_KIND: &str = "zookeepercluster.zookeeper.pravega.io";
const STACKABLE_KIND: &str = "zookeepercluster.zookeeper.stackable.tech";

/// Returns `text` if it is a plain object name. Names end up in commands that users paste into a shell.
fn shell_safe_name(text: &str) -> Option<String> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    (text.starts_with(char::is_alphanumeric) && text.chars().all(is_plain)).then(|| text.to_owned())
}

impl Owner {
    /// Describes the owner for users by kind and name, such as "Helm release zk".
    pub fn title(&self) -> String {
        match self {
            Self::Pravega(name) => format!("ZookeeperCluster {name} of pravega's operator"),
            Self::Stackable(name) => format!("ZookeeperCluster {name} of Stackable's operator"),
            Self::Controller(kind, name) => format!("{kind} {name}"),
            Self::Helm(name) => format!("Helm release {name}"),
            Self::GitOps(tool, name) => format!("{name} of {tool}"),
        }
    }

    /// Returns the instruction that stops this owner from changing the StatefulSet and Services during the switchover.
    pub fn pause_instruction(&self, namespace: &str) -> String {
        match self {
            Self::Pravega(_) => "scale the Deployment of pravega's operator to 0".to_owned(),
            Self::Stackable(name) => format!(
                "kubectl patch {STACKABLE_KIND} {name} -n {namespace} --type merge -p \
                 '{{\"spec\":{{\"clusterOperation\":{{\"reconciliationPaused\":true}}}}}}'"
            ),
            Self::Controller(..) => format!("stop the controller of {}", self.title()),
            Self::Helm(name) => format!("do not upgrade or roll back the release {name}"),
            Self::GitOps(..) => format!("suspend {}", self.title()),
        }
    }

    /// Returns the shell commands that detach this owner from the old servers without deleting their Services.
    fn decommission_commands(&self, namespace: &str) -> Vec<String> {
        let orphan = |kind: &str, name: &str| {
            format!("kubectl delete {kind} {name} -n {namespace} --cascade=orphan")
        };
        match self {
            Self::Pravega(name) => vec![
                "# If a SolrCloud or a chart created this object, point that to the new ensemble first.".to_owned(),
                format!(
                    "kubectl patch {PRAVEGA_KIND} {name} -n {namespace} --type merge -p \
                     '{{\"metadata\":{{\"finalizers\":null}}}}'"
                ),
                orphan(PRAVEGA_KIND, name),
            ],
            Self::Stackable(name) => vec![
                "# Keep your ZookeeperZnode objects while this one exists: deleting one deletes its data.".to_owned(),
                orphan(STACKABLE_KIND, name),
            ],
            Self::Controller(kind, name) => vec![orphan(kind, name)],
            Self::Helm(name) => vec![
                "# If the release has more than ZooKeeper, upgrade it with ZooKeeper turned off and the address of the"
                    .to_owned(),
                "# new ensemble, and skip the next command. Do not run helm uninstall: it deletes the Services.".to_owned(),
                format!("kubectl delete secret -n {namespace} -l owner=helm,name={name}"),
            ],
            Self::GitOps(..) => vec![format!(
                "# Remove ZooKeeper from the source of {}, then resume it.",
                self.title()
            )],
        }
    }
}

impl Installation {
    /// Returns the tools and controllers that manage the old StatefulSet, outermost first: GitOps, Helm, then
    /// controllers.
    pub fn owners(&self) -> Vec<Owner> {
        let (labels, annotations) = (self.set.labels(), self.set.annotations());
        let tracked = annotations.get("argocd.argoproj.io/tracking-id");
        let application = tracked.and_then(|id| id.split(':').next());
        let label = |key: &str| labels.get(key).map(String::as_str);
        let gitops = [
            (
                "Argo CD",
                application.or(label("argocd.argoproj.io/instance")),
            ),
            ("Flux", label("helm.toolkit.fluxcd.io/name")),
            ("Flux", label("kustomize.toolkit.fluxcd.io/name")),
        ];
        let gitops = gitops.into_iter();
        let gitops = gitops
            .filter_map(|(tool, object)| Some(Owner::GitOps(tool, shell_safe_name(object?)?)));
        let release = annotations.get("meta.helm.sh/release-name");
        let release = release
            .and_then(|release| shell_safe_name(release))
            .map(Owner::Helm);
        let controllers = self.set.owner_references().iter().filter_map(|owner| {
            let object = shell_safe_name(&owner.name)?;
            Some(match owner.api_version.split('/').next()? {
                "zookeeper.pravega.io" => Owner::Pravega(object),
                "zookeeper.stackable.tech" => Owner::Stackable(object),
                _ => Owner::Controller(shell_safe_name(&owner.kind)?, object),
            })
        });
        gitops.chain(release).chain(controllers).collect()
    }

    /// Returns the shell commands that decommission the old installation after the migration. Owners are removed first:
    /// an owner that outlived the volumes would recreate an empty ensemble under the old names.
    pub fn decommission_script(&self, servers: usize, services: &[String]) -> Vec<String> {
        let (set, namespace) = (
            self.set.name_any(),
            self.set.namespace().unwrap_or_default(),
        );
        let services: Vec<String> = services
            .iter()
            .filter_map(|service| shell_safe_name(service))
            .collect();
        let owners = self.owners();
        let mut lines = Vec::new();
        let prunes = |owner: &Owner| matches!(owner, Owner::Helm(_) | Owner::GitOps(..));
        if !services.is_empty() && owners.iter().any(prunes) {
            lines.push(format!(
                "kubectl annotate service {} -n {namespace} --overwrite helm.sh/resource-policy=keep \
                 argocd.argoproj.io/sync-options=Prune=false,Delete=false kustomize.toolkit.fluxcd.io/prune=disabled",
                services.join(" ")
            ));
        }
        if owners.is_empty() {
            lines.push("# Remove the StatefulSet from the manifests that you apply.".to_owned());
        }
        lines.extend(
            owners
                .iter()
                .flat_map(|owner| owner.decommission_commands(&namespace)),
        );
        lines.push(format!(
            "kubectl delete statefulset {set} -n {namespace} --ignore-not-found"
        ));
        let templates = self
            .claim_templates()
            .iter()
            .filter_map(|t| shell_safe_name(&t.name_any()));
        let claims = templates.flat_map(|template| {
            let set = &set;
            (0..servers).map(move |ordinal| format!("{template}-{set}-{ordinal}"))
        });
        let claims = claims.collect::<Vec<_>>().join(" ");
        if !claims.is_empty() {
            lines.push(format!(
                "kubectl delete pvc {claims} -n {namespace} --ignore-not-found"
            ));
        }
        lines
    }
}
