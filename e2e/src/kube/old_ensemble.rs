//! Three servers of Apache ZooKeeper in a StatefulSet, with a headless Service and one for clients, as charts and
//! operators arrange them. The nodes are this machine, so the pods mount its Java instead of having an image with one.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};
use serde_json::{Value, json};

use super::Kubectl;
use crate::peers::apache;
use crate::shell;

/// Name of the StatefulSet, and of the Service for clients.
pub(super) const NAME: &str = "zookeeper";

/// Number of servers.
pub(super) const SERVERS: usize = 3;

/// The ensemble that is created.
#[derive(Debug, Clone, Copy)]
pub(super) struct OldEnsemble<'a> {
    /// Directory with the jars of its release.
    pub(super) jars: &'a Path,
    /// Whether it can be reconfigured and starts its pods in order, like pravega's. Bitnami's does neither.
    pub(super) is_dynamic: bool,
}

impl OldEnsemble<'_> {
    /// Creates it in a namespace that allows host paths. `image` is any that the nodes have.
    pub(super) fn create(self, kubectl: &Kubectl, namespace: &str, image: &str) -> Result<()> {
        let object =
            json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": namespace}});
        kubectl.apply("default", &object)?;
        let port = |name: &str, port: u16| json!({"name": format!("tcp-{name}"), "port": port, "targetPort": name});
        let service = |name: String, mut spec: Value| {
            spec.as_object_mut()?
                .insert("selector".to_owned(), json!({"app": NAME}));
            Some(
                json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": name}, "spec": spec}),
            )
        };
        let ports = [
            port("client", 2181),
            port("follower", 2888),
            port("election", 3888),
        ];
        let headless =
            json!({"clusterIP": "None", "publishNotReadyAddresses": true, "ports": ports});
        let items = [
            service(format!("{NAME}-headless"), headless),
            service(NAME.to_owned(), json!({"ports": [port("client", 2181)]})),
            Some(self.stateful_set(namespace, image)?),
        ];
        kubectl.apply(
            namespace,
            &json!({"apiVersion": "v1", "kind": "List", "items": items}),
        )?;
        Ok(())
    }

    fn stateful_set(self, namespace: &str, image: &str) -> Result<Value> {
        let java = fs::canonicalize(shell::find("java").context("java is not installed")?)?;
        let mut paths = vec![self.jars.to_owned(), apache::java_sources()];
        paths.extend(["/usr", "/bin", "/lib", "/lib64"].map(Into::into));
        // Debian keeps the settings of Java in /etc.
        for entry in fs::read_dir("/etc")? {
            let entry = entry?;
            if entry.file_name().to_string_lossy().starts_with("java-") {
                paths.push(entry.path());
            }
        }
        paths.extend(
            java.ancestors()
                .nth(2)
                .filter(|home| !home.starts_with("/usr"))
                .map(Into::into),
        );
        paths.retain(|path| path.exists());
        let named = || {
            paths
                .iter()
                .enumerate()
                .map(|(n, path)| (format!("host-{n}"), path))
        };
        let volumes = named().map(|(name, path)| json!({"name": name, "hostPath": {"path": path}}));
        let mounts =
            named().map(|(name, path)| json!({"name": name, "mountPath": path, "readOnly": true}));
        let mounts = mounts.chain([json!({"name": "data", "mountPath": "/data"})]);
        let script = self.script(namespace, &java);
        let ports = [("client", 2181), ("follower", 2888), ("election", 3888)];
        let container = json!({
            "name": NAME,
            "image": image,
            "command": ["/bin/sh", "-c", script],
            "ports": ports.map(|(name, port)| json!({"name": name, "containerPort": port})),
            "readinessProbe": {"tcpSocket": {"port": "client"}, "periodSeconds": 1},
            "securityContext": {"runAsUser": 0},
            "volumeMounts": mounts.collect::<Vec<_>>(),
        });
        Ok(json!({
            "apiVersion": "apps/v1",
            "kind": "StatefulSet",
            "metadata": {"name": NAME},
            "spec": {
                "replicas": SERVERS,
                "serviceName": format!("{NAME}-headless"),
                "podManagementPolicy": if self.is_dynamic { "OrderedReady" } else { "Parallel" },
                "selector": {"matchLabels": {"app": NAME}},
                "template": {
                    "metadata": {"labels": {"app": NAME}},
                    "spec": {"containers": [container], "volumes": volumes.collect::<Vec<_>>()},
                },
                "volumeClaimTemplates": [{
                    "metadata": {"name": "data"},
                    "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}},
                }],
            },
        }))
    }

    /// What a pod runs.
    fn script(self, namespace: &str, java: &Path) -> String {
        // Apache's servers lose their first election to a name that was not there yet. A pod that returns
        // starts with the defaults.
        let awaited = 0..if self.is_dynamic { 0 } else { SERVERS };
        format!(
            "echo $((${{HOSTNAME##*-}} + 1)) > /data/myid\n\
             if [ ! -f /data/zoo.cfg ]; then\n\
             for host in {}; do until getent hosts $host; do sleep 0.2; done; done\n\
             printf '{}' > /data/zoo.cfg\n\
             first=-Dsun.net.inetaddr.negative.ttl=0\n\
             fi\n\
             exec {} $first -Xmx256m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -XX:-UsePerfData \
             -Dlogback.configurationFile={}/logback.xml -cp '{}/*' \
             org.apache.zookeeper.server.quorum.QuorumPeerMain /data/zoo.cfg\n",
            awaited
                .map(|ordinal| host(namespace, ordinal))
                .collect::<Vec<_>>()
                .join(" "),
            self.config(namespace),
            java.display(),
            apache::java_sources().display(),
            self.jars.display(),
        )
    }

    /// `zoo.cfg`, for `printf`.
    fn config(self, namespace: &str) -> String {
        let mut lines = vec![
            "dataDir=/data\\ntickTime=2000\\ninitLimit=10\\nsyncLimit=5\\nmaxClientCnxns=0"
                .to_owned(),
            "admin.enableServer=false\\npreAllocSize=1024".to_owned(),
            format!("reconfigEnabled={}", self.is_dynamic),
        ];
        lines.extend((0..SERVERS).map(|ordinal| {
            let host = host(namespace, ordinal);
            format!("server.{}={host}:2888:3888;2181", ordinal + 1)
        }));
        lines.join("\\n") + "\\n"
    }
}

fn host(namespace: &str, ordinal: usize) -> String {
    format!("{NAME}-{ordinal}.{NAME}-headless.{namespace}.svc.cluster.local")
}
