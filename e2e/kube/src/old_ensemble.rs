//! Deploys the source of a migration: three Apache ZooKeeper servers in a StatefulSet with a headless and a client
//! Service, laid out as common charts and operators do. The nodes share the host's file system, so the pods mount the
//! host's Java instead of using a Java image.

pub(super) mod owner;
pub(super) mod stackable;

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use quorate_testkit::peers::apache;
use quorate_testkit::pki::Authority;
use quorate_testkit::shell;
use serde_json::{Value, json};

use super::Kubectl;

/// Number of servers.
pub(super) const SERVERS: usize = 3;

/// The ConfigMap with the server settings in the Pravega layout.
const CONFIG_MAP: &str = "zookeeper-configmap";

/// The chart or operator whose deployment layout is imitated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Origin {
    /// A Helm release with static membership, settings in environment variables, and a NetworkPolicy.
    Bitnami,
    /// An operator-managed ensemble with dynamic membership, settings in a ConfigMap, ordered pod startup, and DNS
    /// records for ready pods only.
    Pravega,
    /// The layout of Stackable's operator: static membership, with TLS for both peers and clients.
    Stackable,
}

impl Origin {
    /// Name of the StatefulSet.
    pub(super) fn set(self) -> &'static str {
        match self {
            Self::Bitnami | Self::Pravega => "zookeeper",
            Self::Stackable => "zk-server-default",
        }
    }

    /// Name of the Service for clients.
    pub(super) fn service(self) -> &'static str {
        match self {
            Self::Bitnami => "zookeeper",
            Self::Pravega => "zookeeper-client",
            Self::Stackable => "zk-server",
        }
    }

    pub(super) fn client_port(self) -> u16 {
        match self {
            Self::Bitnami | Self::Pravega => 2181,
            Self::Stackable => 2282,
        }
    }

    /// Name of the headless Service that provides the pods' DNS names.
    pub(super) fn headless(self) -> String {
        format!("{}-headless", self.set())
    }

    fn host(self, namespace: &str, ordinal: usize) -> String {
        let (set, headless) = (self.set(), self.headless());
        format!("{set}-{ordinal}.{headless}.{namespace}.svc.cluster.local")
    }

    /// Returns the name and the spec of each Service of the old ensemble.
    fn services(self) -> Vec<(String, Value)> {
        let selector = json!({"app": self.set()});
        let (headless, for_clients) = match self {
            Self::Stackable => return stackable::services(),
            Self::Bitnami => {
                let port = |(name, port)| json!({"name": format!("tcp-{name}"), "port": port, "targetPort": name});
                let ports = [("client", 2181), ("follower", 2888), ("election", 3888)].map(port);
                (
                    self.headless_spec(&ports),
                    json!({"selector": selector, "ports": ports}),
                )
            }
            Self::Pravega => {
                let port = |(name, port)| json!({"name": format!("tcp-{name}"), "port": port});
                let ports = [
                    ("client", 2181),
                    ("quorum", 2888),
                    ("leader-election", 3888),
                    ("metrics", 7000),
                ]
                .map(port);
                (
                    json!({"selector": selector, "clusterIP": "None", "ports": ports}),
                    json!({"selector": selector, "ports": [port(("client", 2181))]}),
                )
            }
        };
        vec![
            (self.headless(), headless),
            (self.service().to_owned(), for_clients),
        ]
    }

    /// Returns the NetworkPolicy or ConfigMap that the imitated chart or operator creates, if any. A migration reads it in addition
    /// to the StatefulSet and Services.
    fn other_objects(self) -> Option<Value> {
        let own = json!({"matchLabels": {"app": self.set()}});
        match self {
            Self::Bitnami => Some(json!({
                "apiVersion": "networking.k8s.io/v1",
                "kind": "NetworkPolicy",
                "metadata": {"name": self.set()},
                "spec": {
                    "podSelector": own,
                    "policyTypes": ["Ingress", "Egress"],
                    "egress": [{}],
                    "ingress": [
                        {"ports": [{"port": 2181}]},
                        {"ports": [{"port": 2888}, {"port": 3888}], "from": [{"podSelector": own}]},
                    ],
                },
            })),
            Self::Pravega => Some(json!({
                "apiVersion": "v1",
                "kind": "ConfigMap",
                "metadata": {"name": CONFIG_MAP},
                "data": {"zoo.cfg": "dataDir=/data\nmaxClientCnxns=0\nskipACL=yes\ntickTime=2000\n"},
            })),
            Self::Stackable => None,
        }
    }

    fn headless_spec(self, ports: &[Value]) -> Value {
        json!({"selector": {"app": self.set()}, "clusterIP": "None", "publishNotReadyAddresses": true, "ports": ports})
    }
}

/// The configuration of the Apache ZooKeeper ensemble to deploy.
#[derive(Debug, Clone, Copy)]
pub(super) struct OldEnsemble<'a> {
    /// Directory with the jars of the Apache ZooKeeper release.
    pub(super) jars: &'a Path,
    pub(super) origin: Origin,
    /// Additional options for Java.
    pub(super) jvm_flags: &'a str,
}

impl OldEnsemble<'_> {
    /// Deploys the ensemble in a new namespace that allows `hostPath` volumes. `image` can be any image that the nodes have.
    /// Returns the CA if the ensemble uses TLS.
    pub(super) fn create(
        self,
        kubectl: &Kubectl,
        namespace: &str,
        image: &str,
    ) -> Result<Option<Authority>> {
        let object =
            json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": namespace}});
        kubectl.apply("default", &object)?;
        for (name, spec) in self.origin.services() {
            let service = json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": name}, "spec": spec});
            kubectl.apply(namespace, &service)?;
        }
        if let Some(object) = self.origin.other_objects() {
            kubectl.apply(namespace, &object)?;
        }
        let mut set = self.stateful_set(namespace, image)?;
        let mut authority = None;
        if self.origin == Origin::Stackable {
            authority = Some(stackable::create_certificates(kubectl, namespace)?);
            stackable::arrange(&mut set)?;
        }
        kubectl.apply(namespace, &set)?;
        Ok(authority)
    }

    /// The directories of this machine that a pod needs to run Java.
    fn host_paths(self, java: &Path) -> Result<Vec<PathBuf>> {
        let mut paths = vec![self.jars.to_owned(), apache::java_sources()];
        paths.extend(["/usr", "/bin", "/lib", "/lib64"].map(Into::into));
        // Debian keeps the settings of Java in /etc.
        for entry in fs::read_dir("/etc")? {
            let entry = entry?;
            if entry.file_name().to_string_lossy().starts_with("java-") {
                paths.push(entry.path());
            }
        }
        let home = java.ancestors().nth(2);
        paths.extend(
            home.filter(|home| !home.starts_with("/usr"))
                .map(Into::into),
        );
        paths.retain(|path| path.exists());
        Ok(paths)
    }

    fn stateful_set(self, namespace: &str, image: &str) -> Result<Value> {
        let java = fs::canonicalize(shell::find("java").context("java is not installed")?)?;
        let paths = self.host_paths(&java)?;
        let named = || {
            paths
                .iter()
                .enumerate()
                .map(|(n, path)| (format!("host-{n}"), path))
        };
        let volumes = named().map(|(name, path)| json!({"name": name, "hostPath": {"path": path}}));
        let mounts =
            named().map(|(name, path)| json!({"name": name, "mountPath": path, "readOnly": true}));
        let conf = json!({"name": "conf", "configMap": {"name": CONFIG_MAP, "optional": true}});
        let volumes = volumes.chain([conf]);
        let mounts = mounts.chain(
            ["data", "conf"].map(|name| json!({"name": name, "mountPath": format!("/{name}")})),
        );
        let script = self.script(namespace, &java);
        let ports = [
            ("client", self.origin.client_port()),
            ("follower", 2888),
            ("election", 3888),
        ];
        let name = self.origin.set();
        let jvm_flags = format!("-Djute.maxbuffer=8388608 {}", self.jvm_flags);
        let container = json!({
            "name": "zookeeper",
            "image": image,
            "command": ["/bin/sh", "-c", script],
            "env": [{"name": "JVMFLAGS", "value": jvm_flags}, {"name": "ZOO_MAX_CLIENT_CNXNS", "value": "0"}],
            "ports": ports.map(|(name, port)| json!({"name": name, "containerPort": port})),
            "readinessProbe": {"tcpSocket": {"port": "client"}, "periodSeconds": 1},
            "securityContext": {"runAsUser": 0},
            "volumeMounts": mounts.collect::<Vec<_>>(),
        });
        Ok(json!({
            "apiVersion": "apps/v1",
            "kind": "StatefulSet",
            "metadata": {"name": name, "annotations": {"meta.helm.sh/release-name": name}},
            "spec": {
                "replicas": SERVERS,
                "serviceName": self.origin.headless(),
                "podManagementPolicy": if self.is_dynamic() { "OrderedReady" } else { "Parallel" },
                "selector": {"matchLabels": {"app": name}},
                "template": {
                    "metadata": {"labels": {"app": name}},
                    "spec": {"containers": [container], "volumes": volumes.collect::<Vec<_>>()},
                },
                "volumeClaimTemplates": [{
                    "metadata": {"name": "data"},
                    "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}},
                }],
            },
        }))
    }

    fn is_dynamic(self) -> bool {
        self.origin == Origin::Pravega
    }

    /// Returns the shell script that configures and starts Apache ZooKeeper in a pod.
    fn script(self, namespace: &str, java: &Path) -> String {
        // On the first start, wait for the peers' DNS names and disable negative DNS caching, because a missing name makes
        // Apache's first election fail. A restarted pod uses the JVM's defaults.
        let awaited = 0..if self.is_dynamic() { 0 } else { SERVERS };
        format!(
            "echo $((${{HOSTNAME##*-}} + 1)) > /data/myid\n\
             if [ ! -f /data/zoo.cfg ]; then\n\
             for host in {}; do until getent hosts $host; do sleep 0.2; done; done\n\
             printf '{}' > /data/zoo.cfg\n\
             first=-Dsun.net.inetaddr.negative.ttl=0\n\
             fi\n\
             {}\
             exec {} $first $JVMFLAGS -Xmx256m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -XX:-UsePerfData \
             -Dlogback.configurationFile={}/logback.xml -cp '{}/*' \
             org.apache.zookeeper.server.quorum.QuorumPeerMain /data/zoo.cfg\n",
            awaited
                .map(|ordinal| self.origin.host(namespace, ordinal))
                .collect::<Vec<_>>()
                .join(" "),
            self.config(namespace),
            if self.origin == Origin::Stackable {
                stackable::BEFORE_JAVA
            } else {
                ""
            },
            java.display(),
            apache::java_sources().display(),
            self.jars.display(),
        )
    }

    /// Returns `zoo.cfg` as a format string for the shell's `printf`, with escaped newlines.
    fn config(self, namespace: &str) -> String {
        let mut lines = vec![
            "dataDir=/data\\nmaxClientCnxns=0\\nadmin.enableServer=false\\npreAllocSize=1024"
                .to_owned(),
            format!("reconfigEnabled={}", self.is_dynamic()),
            format!("skipACL={}", if self.is_dynamic() { "yes" } else { "no" }),
            match self.origin {
                Origin::Bitnami | Origin::Pravega => {
                    "tickTime=2000\\ninitLimit=10\\nsyncLimit=5".to_owned()
                }
                Origin::Stackable => stackable::SETTINGS.join("\\n"),
            },
        ];
        lines.extend((0..SERVERS).map(|ordinal| {
            let (host, port) = (
                self.origin.host(namespace, ordinal),
                self.origin.client_port(),
            );
            format!("server.{}={host}:2888:3888;{port}", ordinal + 1)
        }));
        lines.join("\\n") + "\\n"
    }
}
