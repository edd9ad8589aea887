//! Tests that a `POST` below `/v1` never runs without one of its parameters.

use std::io::{Read, Write};
use std::net::TcpStream;

use quorate_server::admin::ROUTES;
use quorate_testkit::plain_http;

use crate::process::{Server, TIMEOUT, page, standalone};

/// Returns the status and the body of the response.
fn post(server: &Server, target: &str, body: &str) -> (u16, String) {
    let (address, request) = (server.admin.parse().unwrap(), format!("POST {target}"));
    let reply =
        plain_http::send_content(address, &request, ("application/json", body), TIMEOUT).unwrap();
    (reply.status, reply.body)
}

#[test]
fn every_route_refuses_an_unknown_parameter_in_the_query() {
    let (server, _dir) = standalone("quorate.admin.trustLoopback=true\n");
    let paths = ROUTES
        .iter()
        .filter(|route| route.method == "POST")
        .map(|route| route.path());
    let paths = Vec::from_iter(paths.filter(|path| path.starts_with("/v1/")));
    assert!(paths.len() > 10, "{paths:?}");
    for path in paths {
        let (status, body) = post(&server, &format!("{path}?life=x"), "");
        let names_cause = body.contains("unknown field `life`") || body.contains("query");
        assert!(
            status == 400 && body.starts_with(r#"{"error":"#) && names_cause,
            "{path}: {status} {body}"
        );
    }
}

#[test]
fn change_with_an_unknown_or_misplaced_parameter_does_not_run() {
    let (server, _dir) = standalone("quorate.admin.trustLoopback=true\nquorate.ensembleId=e\n");
    for (target, body, cause) in [
        (
            "/v1/bootstrap?ensembleId=e&life=x",
            "",
            "unknown field `life`",
        ),
        (
            "/v1/migration?action=vote&life=x",
            "",
            "unknown field `life`",
        ),
        (
            "/v1/log/level?level=trace&second=1",
            "",
            "unknown field `second`",
        ),
        ("/v1/log/level?level=trace", "seconds=1", "reads no body"),
        (
            "/v1/connections/shed?includeSensitive=false",
            r#"{"count":1}"#,
            "reads no query",
        ),
        (
            "/v1/connections/shed",
            r#"{"count":1,"life":"x"}"#,
            "unknown field `life`",
        ),
        ("/v1/restore", r#"{"preview":true}"#, "has no parameters"),
    ] {
        let (status, answer) = post(&server, target, body);
        assert!(
            status == 400 && answer.contains(cause),
            "{target}: {status} {answer}"
        );
    }
    assert!(!page(&server.admin, "/v1/log/level").contains("trace"));
    assert_eq!(post(&server, "/v1/form?ensembleId=e&life=x", "").0, 404);
}

#[test]
fn request_for_another_process_is_refused() {
    let (server, _dir) = standalone("quorate.admin.trustLoopback=true\nquorate.ensembleId=e\n");
    let status = server.status().unwrap();
    for target in ["/v1/bootstrap?ensembleId=e", "/v1/migration?action=vote"] {
        for (id, is_stale) in [
            (status["instanceId"].as_str().unwrap(), false),
            ("other", true),
        ] {
            let (status, answer) = post(&server, &format!("{target}&instanceId={id}"), "");
            assert!([200, 409].contains(&status), "{target}: {status} {answer}");
            assert_eq!(
                answer.contains("has restarted"),
                is_stale,
                "{target}: {answer}"
            );
        }
    }
}

#[test]
fn empty_chunked_body_counts_as_none() {
    let (server, _dir) = standalone("quorate.admin.trustLoopback=true\n");
    for (chunks, status) in [("", "200"), ("1\r\nx\r\n", "400")] {
        let mut stream = TcpStream::connect(&server.admin).unwrap();
        let head = "Host: localhost\r\nConnection: close\r\nTransfer-Encoding: chunked";
        let request =
            format!("POST /v1/log/level?level=info HTTP/1.1\r\n{head}\r\n\r\n{chunks}0\r\n\r\n");
        stream.write_all(request.as_bytes()).unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).unwrap();
        assert_eq!(answer.split(' ').nth(1), Some(status), "{answer}");
    }
}
