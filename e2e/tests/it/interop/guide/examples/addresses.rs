//! Example configurations with multiple or incomplete addresses per server.
//!
//! The guide recommends `multiAddress.reachabilityCheckEnabled=false` for tests. Without it, Apache servers check each
//! other's reachability on a system port.

use super::Outcome::{Ends, Looks};
use super::{ConfigExample, example, member};

/// The system property that Apache reads while parsing `server.N` lines. The key in `zoo.cfg` only takes effect later.
const ENABLED: &[&str] = &["zookeeper.multiAddress.enabled=true"];

pub(super) const EXAMPLES: &[ConfigExample] = &[
    ConfigExample {
        apache: Some(Ends(Some(2))),
        ..member("zookeeperAdmin, cluster options: several addresses", ADMIN)
    },
    ConfigExample {
        flags: ENABLED,
        ..member(
            "zookeeperAdmin, cluster options: several addresses, by the system property",
            ADMIN,
        )
    },
    ConfigExample {
        id: Some(1),
        ..example(
            "zookeeperAdmin, cluster options: several addresses that are not enabled",
            Ends(Some(2)),
            "tickTime=2000\ndataDir=/var/lib/zookeeper\nclientPort=2181\ninitLimit=5\nsyncLimit=2\n\
             server.1=zoo1-net1:2888:3888|zoo1-net2:2889:3889\n\
             server.2=zoo2-net1:2888:3888|zoo2-net2:2889:3889\n\
             server.3=zoo3-net1:2888:3888|zoo3-net2:2889:3889\n",
        )
    },
    ConfigExample {
        id: Some(1),
        ..example(
            "zookeeperAdmin, cluster options: the second port left out, which the brackets there seem to allow",
            Ends(Some(2)),
            "tickTime=2000\ndataDir=/var/lib/zookeeper\nclientPort=2181\ninitLimit=5\nsyncLimit=2\n\
             server.1=zoo1:2888\nserver.2=zoo2:2888\nserver.3=zoo3:2888\n",
        )
    },
    ConfigExample {
        flags: ENABLED,
        ..member("zookeeperReconfig, several addresses", SHAPES)
    },
    ConfigExample {
        id: Some(2),
        flags: ENABLED,
        ..example(
            "zookeeperReconfig, several addresses, at the server with three",
            Looks,
            SHAPES,
        )
    },
    ConfigExample {
        id: Some(4),
        flags: ENABLED,
        ..example(
            "zookeeperReconfig, several addresses, at the observer",
            Looks,
            SHAPES,
        )
    },
];

/// A configuration in which each server uses a different address format.
const SHAPES: &str = "tickTime=2000\ndataDir=/zookeeper/data\ninitLimit=5\nsyncLimit=2\n\
     multiAddress.enabled=true\nmultiAddress.reachabilityCheckEnabled=false\n\
     server.1=zoo1-net1:2888:3888|zoo1-net2:2889:3889;2188\n\
     server.2=zoo2-net1:2888:3888|zoo2-net2:2889:3889|zoo2-net3:2890:3890;2188\n\
     server.3=zoo3-net1:2888:3888|zoo3-net2:2889:3889;zoo3-net1:2188\n\
     server.4=zoo4-net1:2888:3888:observer|zoo4-net2:2889:3889:observer;2188\n";

/// The example with several addresses per server from Apache's administrator's guide.
const ADMIN: &str = "tickTime=2000\ndataDir=/var/lib/zookeeper\nclientPort=2181\ninitLimit=5\nsyncLimit=2\n\
         multiAddress.enabled=true\nmultiAddress.reachabilityCheckEnabled=false\n\
         multiAddress.reachabilityCheckTimeoutMs=1000\n\
         server.1=zoo1-net1:2888:3888|zoo1-net2:2889:3889\n\
         server.2=zoo2-net1:2888:3888|zoo2-net2:2889:3889\n\
         server.3=zoo3-net1:2888:3888|zoo3-net2:2889:3889\n";
