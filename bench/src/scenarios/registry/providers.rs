//! A provider joins or leaves a long list, and every consumer lists the providers again.

use anyhow::{Result, ensure};

use crate::connection::{Body, EventType};
use crate::figure::Outcome;
use crate::fleet::{Fleet, ScenarioContext};
use crate::generator::Generator;
use crate::request::{CreateMode, LENGTH_LEN, Request};
use crate::scenarios::fanout::{Fanout, Subject};
use crate::scenarios::recipe;

/// Default for `--clients`: the number of watchers.
const WATCHERS: usize = 1_000;

/// Number of permanent children.
const CHILDREN: usize = 1_000;

/// Length of a child's name, in bytes.
const NAME_LEN: usize = 200;

const SERVICE: &str = "/bench/0/com.example.OrderService";
const DIRECTORY: &str = "/bench/0/com.example.OrderService/providers";

pub(super) fn run(turn: &mut ScenarioContext<'_>) -> Result<Vec<Outcome>> {
    let options = turn.options;
    let mut outcomes = Vec::new();
    for watchers in options.clients(&[WATCHERS]) {
        let mut fleet = Fleet::start(turn, 0, 0, options.snap_line(None))?;
        let endpoints = fleet.endpoints();
        let mut generator = Generator::connect(&endpoints, 1)?;
        let parents = [SERVICE, DIRECTORY].map(str::to_owned).into_iter();
        recipe::create_all(&mut generator, parents.chain((0..CHILDREN).map(provider)))?;
        // Creating a session is a write, so the sessions that are opened now see the children on any server.
        generator.add(&endpoints, watchers)?;
        let list = ProviderList {
            extra: provider(CHILDREN),
            has_extra: false,
        };
        let mut fanout = Fanout::new([list], watchers);
        fanout.watch(&mut generator)?;
        let case = format!("{CHILDREN} children, {watchers} watchers");
        outcomes.push(recipe::measure(
            options,
            &mut fleet,
            &mut generator,
            &mut fanout,
            case,
        )?);
    }
    Ok(outcomes)
}

/// The path of a provider, whose name is its percent-encoded URL.
fn provider(number: usize) -> String {
    let (subnet, host) = (number / 250, number % 250);
    let url = format!(
        "dubbo%3A%2F%2F10.0.{subnet}.{host}%3A20880%2Fcom.example.OrderService%3Fapplication%3Dorders\
         %26methods%3Dcancel%2Ccreate%2Cfind%26pid%3D{number}%26side%3Dprovider%26timestamp%3D"
    );
    format!("{DIRECTORY}/{url:1<NAME_LEN$}")
}

/// A directory in which one extra child is alternately created and deleted.
#[derive(Debug)]
struct ProviderList {
    extra: String,
    has_extra: bool,
}

impl Subject for ProviderList {
    const EVENT: EventType = EventType::ChildrenChanged;

    fn path(&self) -> &[u8] {
        DIRECTORY.as_bytes()
    }

    fn change(&mut self) -> Request<'_> {
        self.has_extra = !self.has_extra;
        let path = self.extra.as_bytes();
        if self.has_extra {
            Request::Create {
                path,
                data: b"10.0.4.0",
                mode: CreateMode::Ephemeral,
            }
        } else {
            Request::Delete { path }
        }
    }

    fn read(&self) -> Request<'_> {
        Request::Children {
            path: self.path(),
            watch: true,
        }
    }

    fn verify(&self, mut reply: Body<'_>) -> Result<()> {
        let expected = CHILDREN + usize::from(self.has_extra);
        let (count, len) = (reply.length()?, reply.full_len);
        ensure!(
            count == expected && len == LENGTH_LEN + count * (LENGTH_LEN + NAME_LEN),
            "a watcher listed {count} children in {len} bytes, but {expected} exist"
        );
        Ok(())
    }
}
