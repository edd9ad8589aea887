//! Tests what the dashboards' tiles (Grafana's `stat` panels) show in an outage.
//!
//! Grafana draws a tile without data blank, or in the colour of its lowest threshold. Each tile's query therefore always
//! returns one series, with the value -2 if the answer is unknown. A tile that shows a name takes it from the label `text`.

use std::fs;

use quorate_kube::monitoring::dashboards::{DIRECTORY, panels, read};
use quorate_kube::monitoring::names;
use serde_json::{Value, json};

use crate::{promtool, succeeds};

/// A state of the ensemble and the operator.
struct Scenario {
    name: &'static str,
    /// Lines of `SERIES VALUE`. Each series also gets the labels of the selected ensemble.
    series: &'static str,
    /// Lines of `TITLE = VALUE` or `TITLE = VALUE NAME`. The other tiles only have to show something.
    shown: &'static str,
    /// The titles of all green tiles.
    green: &'static [&'static str],
}

const ZONE: &str = "Survives the loss of a zone";

const SCENARIOS: [Scenario; 9] = [
    Scenario {
        name: "healthy",
        series: r#"zk_role{pod="a",role="leader"} 1
            zk_serving{pod="a"} 1
            zk_synced_voters{pod="a"} 3
            zk_config_voters{pod="a"} 3
            zk_config_version{pod="a"} 7
            zk_epoch{pod="a"} 4
            zke_condition{type="ZoneFaultTolerant",status="True",reason="Spread"} 1
            zke_suspended{} 1
            quorate_operator_leading{pod="x"} 1
            quorate_operator_leading{pod="y"} 0"#,
        shown: "Leader = 1 a
            Voters in sync = 3
            Voters = 3
            Failures it survives = 1
            Unplanned elections, 1 h = 0
            Config version = 7
            Epoch = 4
            Active operator = 1 x
            Ensembles = 1
            Suspended = 1
            Errors, 1 h = 0
            Steps, 1 h = 0
            Survives the loss of a zone = 1 True: Spread",
        green: &["Leader", "Failures it survives", ZONE],
    },
    Scenario {
        name: "a zone has the quorum",
        series: r#"zke_condition{type="ZoneFaultTolerant",status="False",reason="OneZone"} 1"#,
        shown: "Survives the loss of a zone = 0 False: OneZone",
        green: &[],
    },
    Scenario {
        name: "the zones are unknown",
        series: r#"zke_condition{type="ZoneFaultTolerant",status="Unknown",reason="NoZones"} 1"#,
        shown: "Survives the loss of a zone = -2 Unknown: NoZones",
        green: &[],
    },
    Scenario {
        name: "the quorum is lost, and the operator has not noticed yet",
        series: r#"zk_role{pod="a",role="leader"} 0
            zk_role{pod="a",role="looking"} 1
            zk_serving{pod="a"} 0
            zk_config_voters{pod="a"} 3
            zk_elections_total{pod="a",cause="quorum_lost"} 0
            zke_site_leader{site="east"} 1
            zke_condition{type="ZoneFaultTolerant",status="True",reason="Spread"} 1
            quorate_operator_leading{pod="x"} 1"#,
        shown: "Leader = 0 No leader
            Voters in sync = 0
            Failures it survives = -1
            Survives the loss of a zone = 0 No quorum",
        green: &[],
    },
    Scenario {
        name: "all servers are down",
        series: r#"zke_condition{type="QuorumAvailable",status="False",reason="NoLeader"} 1
            quorate_operator_leading{pod="x"} 1"#,
        shown: "Leader = 0 No leader
            Voters in sync = 0
            Voters = -2
            Failures it survives = -1
            Survives the loss of a zone = 0 No quorum",
        green: &[],
    },
    Scenario {
        name: "the leader has lost its followers",
        series: r#"zk_synced_voters{pod="a"} 1
            zk_config_voters{pod="a"} 5"#,
        shown: "Voters in sync = 1
            Failures it survives = -1",
        green: &[],
    },
    Scenario {
        name: "another site has the leader",
        series: r#"zk_role{pod="a",role="observer"} 1
            zk_serving{pod="a"} 1
            zk_config_voters{pod="a"} 3
            zke_site_leader{site="east"} 1
            zke_site_leader{site="west"} 0"#,
        shown: "Leader = 1 site east
            Voters in sync = -2
            Failures it survives = -2",
        green: &["Leader"],
    },
    Scenario {
        name: "no operator is active",
        series: r#"quorate_operator_leading{pod="x"} 0"#,
        shown: "Active operator = 0 None
            Ensembles = -2",
        green: &[],
    },
    Scenario {
        name: "nothing is scraped",
        series: "",
        shown: "Leader = -2 Unknown
            Unplanned elections, 1 h = -2
            Active operator = -2 Unknown
            Errors, 1 h = -2
            Survives the loss of a zone = -2 Unknown",
        green: &[],
    },
];

fn tiles() -> Vec<Value> {
    let mut tiles = Vec::new();
    for name in names(DIRECTORY).unwrap() {
        let dashboard = read(&name).unwrap();
        let all = panels(&dashboard).into_iter();
        tiles.extend(all.filter(|panel| panel["type"] == "stat").cloned());
    }
    tiles
}

fn shows_name(tile: &Value) -> bool {
    tile["options"]["textMode"] == "name"
}

/// Returns the tile's query for the ensemble `shop/orders`, in parentheses.
fn query(tile: &Value) -> String {
    let query = tile["targets"][0]["expr"].as_str().unwrap();
    let query = query.replace("$namespace", "shop");
    format!("({})", query.replace("$ensemble", "orders"))
}

/// Returns the lowest value at which the tile is green; `None` if it is never green.
fn green_from(tile: &Value) -> Option<f64> {
    let steps = tile["fieldConfig"]["defaults"]["thresholds"]["steps"].as_array();
    let is_green = |step: &&Value| step["color"].as_str().unwrap().contains("green");
    let step = steps.unwrap().iter().find(is_green)?;
    Some(step["value"].as_f64().unwrap_or(f64::NEG_INFINITY))
}

/// Returns a promtool case that expects one sample.
fn case(expr: &str, labels: &str, value: f64) -> Value {
    json!({"expr": expr, "eval_time": "2m", "exp_samples": [{"labels": labels, "value": value}]})
}

fn cases(scenario: &Scenario, tiles: &[Value]) -> Vec<Value> {
    let mut cases = Vec::new();
    for tile in tiles {
        let query = query(tile);
        cases.push(case(&format!("count{query}"), "{}", 1.0));
        if shows_name(tile) {
            let named = format!(r#"count({query} unless on (text) vector(0))"#);
            cases.push(case(&named, "{}", 1.0));
        }
        let from = green_from(tile).unwrap_or(f64::INFINITY);
        let is_green = scenario.green.iter().any(|title| tile["title"] == *title);
        let green = format!("max({query} >= bool {from})");
        cases.push(case(&green, "{}", f64::from(is_green)));
    }
    for line in scenario.shown.lines() {
        let (title, shown) = line.trim().split_once(" = ").unwrap();
        let tile = tiles.iter().find(|tile| tile["title"] == title);
        let (value, labels) = match shown.split_once(' ') {
            Some((value, name)) => (value, format!(r#"{{text="{name}"}}"#)),
            None => (shown, "{}".to_owned()),
        };
        let expr = format!("max by (text) {}", query(tile.expect(title)));
        cases.push(case(&expr, &labels, value.parse().unwrap()));
    }
    cases
}

#[test]
fn tiles_are_never_blank_and_green_only_for_a_healthy_answer() {
    let tiles = tiles();
    let input = |line: &str| {
        let (series, value) = line.trim().rsplit_once(' ').unwrap();
        let series = series.replace('{', r#"{namespace="shop",ensemble="orders","#);
        json!({"series": series, "values": format!("{value}+0x2")})
    };
    let tests = SCENARIOS.map(|scenario| {
        json!({
            "name": scenario.name,
            "interval": "1m",
            "input_series": scenario.series.lines().map(input).collect::<Vec<_>>(),
            "promql_expr_test": cases(&scenario, &tiles),
        })
    });
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, json!({ "tests": tests }).to_string()).unwrap();
    succeeds(promtool().args(["test", "rules"]).arg(file.path()));
}

#[test]
fn tiles_show_an_unknown_answer_as_a_word() {
    for tile in tiles() {
        let title = &tile["title"];
        assert_eq!(tile["targets"].as_array().unwrap().len(), 1, "{title}");
        if shows_name(&tile) {
            assert_eq!(tile["targets"][0]["legendFormat"], "{{text}}", "{title}");
        } else {
            let mapped = &tile["fieldConfig"]["defaults"]["mappings"][0]["options"]["-2"];
            assert_eq!(mapped["text"], "Unknown", "{title}");
        }
    }
}
