//! Reads the ports and external addresses of a client Service.

use k8s_openapi::api::core::v1::Service;

use crate::ensemble::build::SECURE_CLIENT;

/// The ports and external addresses at which clients can reach a Service.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Exposure {
    ports: Vec<ClientPort>,
    /// IP addresses and host names from the Service's load balancer status.
    pub external_hosts: Vec<String>,
}

/// One client port of a Service, plaintext or TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClientPort {
    tls: bool,
    /// The port number of the Service.
    pub number: i32,
    /// The `nodePort` that routes to this port, if one is allocated.
    pub node_port: Option<i32>,
}

impl Exposure {
    /// Returns the name of a Service together with its ports and external addresses.
    pub fn from_service(service: &Service) -> Option<(String, Self)> {
        let name = service.metadata.name.clone()?;
        let ports = service.spec.as_ref()?.ports.iter().flatten();
        let ports = ports.map(|port| ClientPort {
            tls: port.name.as_deref() == Some(SECURE_CLIENT),
            number: port.port,
            node_port: port.node_port.filter(|number| *number > 0),
        });
        let balancer = service
            .status
            .as_ref()
            .and_then(|s| s.load_balancer.as_ref());
        let given = balancer.and_then(|balancer| balancer.ingress.as_ref());
        // Put IPv6 addresses in brackets, because a port is appended later.
        let bracketed = |ip: &String| match ip.contains(':') {
            true => format!("[{ip}]"),
            false => ip.clone(),
        };
        let outside = given.into_iter().flatten();
        let outside =
            outside.filter_map(|one| one.hostname.clone().or(one.ip.as_ref().map(bracketed)));
        let ports = ports.collect();
        let outside = outside.collect();
        Some((
            name,
            Self {
                ports,
                external_hosts: outside,
            },
        ))
    }

    /// Returns the TLS or the plaintext port, if the Service has it.
    pub fn port(&self, tls: bool) -> Option<ClientPort> {
        self.ports.iter().copied().find(|port| port.tls == tls)
    }
}
