//! Tests the result of each read operation of ClickHouse Keeper, alone and as a part of a multiRead.

use zk_core::Input;
use zk_wire::{Acl, Id, Sid};

use super::client::steps;
use super::{Fixture, LEADER, defaults};
use crate::helpers::create_with;

/// Runs each read alone, and in a multiRead between a failing and a succeeding read. No read may consume a zxid.
fn check(cases: &str) {
    Fixture::each(defaults, |f| {
        let logged = f.c.status(LEADER).zxid_logged;
        for (request, reply) in steps(cases) {
            assert_eq!(f.ask(request), reply, "{request}");
            let batch = format!("multiRead: getData /missing; {request}; exists /z");
            let parts = format!("(NoNode, {reply}, v0 n0)");
            assert_eq!(f.ask(&batch), parts, "{batch}");
        }
        assert_eq!(f.c.status(LEADER).zxid_logged, logged);
    });
}

#[test]
fn ordinary_reads_have_the_same_result_in_a_multi_read() {
    check(
        "exists /a               => v1 n3
         exists /missing         => NoNode
         exists /no-read         => NoAuth
         getData /a              => 'A' v1 n3
         getData /a/d            => null v0 n0
         getData /no-read        => NoAuth
         getChildren /a          => [b d e]
         getChildren /mixed      => [hidden open]
         getChildren /missing    => NoNode
         getChildren /no-read    => NoAuth
         getChildren2 /a         => [b d e] v1 n3
         getChildren2 /missing   => NoNode
         getChildren2 /no-read   => NoAuth",
    );
}

#[test]
fn filtered_list_selects_children_and_returns_the_whole_stat() {
    check(
        "filteredList /a                         => [b d e] v1 n3
         filteredList /a filter=persistent       => [b d] v1 n3
         filteredList /a filter=ephemeral        => [e] v1 n3
         filteredList /a/b filter=ephemeral      => [] v0 n1
         filteredList /leaf filter=persistent    => [] v1 n0
         filteredList /missing                   => NoNode
         filteredList /no-read                   => NoAuth
         filteredList /mixed                     => [hidden open] v0 n2",
    );
}

#[test]
fn filtered_list_returns_an_unreadable_child_under_both_persistent_and_ephemeral_filters() {
    check(
        "filteredList /mixed filter=persistent   => [hidden open] v0 n2
         filteredList /mixed filter=ephemeral    => [hidden] v0 n2",
    );
}

#[test]
fn container_and_ttl_nodes_count_as_persistent() {
    Fixture::each(
        |c| c.kinds.extended_types = true,
        |f| {
            f.expect(
                "createContainer /z/c flags=4        => /z/c v0 n0
                 createTtl /z/t flags=5 ttl=9000     => /z/t v0 n0
                 filteredList /z filter=persistent   => [c t] v0 n2
                 filteredList /z filter=ephemeral    => [] v0 n2",
            );
        },
    );
}

#[test]
fn detailed_list_has_one_item_per_name_in_each_requested_vector() {
    check(
        "detailedList /a                   => [b d e] v1 n3 [] []
         detailedList /a withStat          => [b d e] v1 n3 [v0 n1, v0 n0, v0 n0] []
         detailedList /a withData          => [b d e] v1 n3 [] ['B' '' 'E']
         detailedList /a withStat withData filter=persistent => [b d] v1 n3 [v0 n1, v0 n0] ['B' '']
         detailedList /a withStat withData filter=ephemeral  => [e] v1 n3 [v0 n0] ['E']
         detailedList /leaf withStat withData                => [] v1 n0 [] []
         detailedList /missing                  => NoNode
         detailedList /no-read                  => NoAuth
         detailedList /mixed                    => [hidden open] v0 n2 [] []
         detailedList /mixed withStat           => NoAuth
         detailedList /mixed withData           => NoAuth
         detailedList /mixed filter=ephemeral   => [hidden] v0 n2 [] []",
    );
}

#[test]
fn list_recursive_returns_full_paths_breadth_first_up_to_its_limit() {
    check(
        "listRecursive /a                    => [/a/b /a/d /a/e /a/b/c]
         listRecursive /a limit=4294967295   => [/a/b /a/d /a/e /a/b/c]
         listRecursive /a limit=4            => [/a/b /a/d /a/e /a/b/c]
         listRecursive /a limit=3            => [/a/b /a/d /a/e]
         listRecursive /a limit=0            => []
         listRecursive / limit=3             => [/a /a-1 /a0]
         listRecursive /leaf                 => []
         listRecursive /mixed                => [/mixed/open]
         listRecursive /mixed limit=1        => [/mixed/open]
         listRecursive /missing              => NoNode
         listRecursive /missing limit=0      => NoNode
         listRecursive /no-read              => NoAuth",
    );
}

#[test]
fn built_in_keeper_nodes_return_feature_flags_api_version_and_max_request_size() {
    check(
        r"getData /keeper/feature_flags       => '\xff\xf6' v0 n0
          getData /keeper/api_version         => '2' v0 n0
          getData /keeper/api_version watch   => '2' v0 n0
          exists /keeper/api_version          => v0 n0
          getData /keeper/max_request_size    => '1048575' v0 n0
          getData /keeper/availability_zone   => NoNode
          getData /keeper/config              => NoNode
          exists /keeper                      => NoNode",
    );
}

#[test]
fn keeper_feature_flags_include_ttl_when_ttl_nodes_are_enabled() {
    Fixture::each(
        |c| c.kinds.extended_types = true,
        |f| f.expect(r"getData /keeper/feature_flags => '\xff\xfe' v0 n0"),
    );
}

#[test]
fn availability_zone_node_returns_the_zone_of_the_connected_server_or_no_node() {
    let mut f = Fixture::new(1, defaults);
    for (sid, zone, reply) in [
        (2, Some("west"), "NoNode"),
        (1, Some("east"), "'east' v0 n0"),
        (1, None, "NoNode"),
    ] {
        f.c.deliver((Sid(sid), Input::Zone(zone.map(str::to_owned))));
        assert_eq!(f.ask("getData /keeper/availability_zone"), reply);
    }
}

#[test]
fn a_multi_read_may_be_empty_or_have_thousands_of_parts() {
    Fixture::each(defaults, |f| {
        f.expect("multiRead: => ()");
        let reply = f.ask(&format!("multiRead:{}", " getData /a;".repeat(2000)));
        assert_eq!(reply, format!("({})", ["'A' v1 n3"; 2000].join(", ")));
    });
}

#[test]
fn a_login_grants_access_to_protected_children() {
    Fixture::each(defaults, |f| {
        let owner = Acl {
            perms: 31,
            id: Id::new("digest", "u:Jq7wMyA/w2Vd5WIDAKdu4OIIFEQ="),
        };
        let create = create_with("/z/private", vec![owner], 0);
        f.client.send_request(&mut f.c, create);
        assert_eq!(f.client.receive(&mut f.c), "/z/private");
        f.expect(
            "multiRead: listRecursive /z; detailedList /z withStat => ([], NoAuth)
             removeRecursive /z/private/x                          => NoAuth
             auth u:p                                              => ok
             multiRead: listRecursive /z; detailedList /z withStat
                 => ([/z/private], [private] v0 n1 [v0 n0] [])
             removeRecursive /z                                    => ok",
        );
    });
}
