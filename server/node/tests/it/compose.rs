//! Runs the servers of `examples/compose.yaml` as processes, with loopback ports in place of the containers' names.

use std::fs;

use quorate_testkit::peers::Process;
use serde_json::Value;

use crate::first_steps::wait_for_table;
use crate::process::{free_ports, quorate, wait_for};

#[test]
fn compose_example_forms_an_ensemble_that_is_healthy_and_names_its_published_pages() {
    let compose = include_str!("../../../../examples/compose.yaml");
    let compose: Value = serde_saphyr::from_str(compose).unwrap();
    let services = compose["services"].as_object().unwrap();
    assert_eq!(services.len(), 3);
    let mut config = compose["configs"]["zoo.cfg"]["content"]
        .as_str()
        .unwrap()
        .to_owned();
    for name in services.keys() {
        let [quorum, election] = free_ports();
        let address = format!("127.0.0.1:{quorum}:{election}");
        config = config.replace(&format!("{name}:2888:3888"), &address);
    }
    let dir = tempfile::tempdir().unwrap();
    let secret = dir.path().join("secret");
    fs::write(&secret, "0123456789abcdef\n").unwrap();
    config = config.replace("/run/secrets/quorate", secret.to_str().unwrap());
    let start = |(name, service): (&String, &Value)| {
        let [client, admin] = free_ports();
        let data = dir.path().join(name);
        let file = data.with_extension("cfg");
        let text = config
            .replace("=/data\n", &format!("={}\n", data.display()))
            .replace("=2181\n", &format!("={client}\n"));
        fs::create_dir(&data).unwrap();
        fs::write(&file, format!("{text}admin.serverPort={admin}\n")).unwrap();
        let command = |words: &[Value]| {
            let localize = |word: &Value| {
                word.as_str()
                    .unwrap()
                    .replace("/conf/ensemble.cfg", file.to_str().unwrap())
            };
            let mut command = quorate();
            command.args(words.iter().map(localize));
            for (variable, value) in service["environment"].as_object().unwrap() {
                command.env(variable, value.as_str().unwrap());
            }
            command
        };
        let mut serve = command(service["command"].as_array().unwrap());
        let server = Process::start_logging_stderr(&mut serve, &data.with_extension("log"));
        // The health check starts with `CMD` and the program.
        let check = command(&service["healthcheck"]["test"].as_array().unwrap()[2..]);
        (server.unwrap(), check, admin)
    };
    let mut servers: Vec<_> = services.iter().map(start).collect();
    wait_for("a leader and two followers", || {
        let outputs = servers
            .iter_mut()
            .map(|(_, check, _)| check.output().unwrap());
        let healthy = outputs.filter(|output| output.status.success());
        let mut modes: Vec<_> = healthy.map(|output| output.stdout).collect();
        modes.sort();
        (modes.concat() == b"Mode: follower\nMode: follower\nMode: leader\n").then_some(())
    });
    let admin = format!("127.0.0.1:{}", servers[0].2);
    wait_for_table(&admin, "http://127.0.0.1:8081/ui");
}
