//! A custom state machine on three servers, from start to shutdown.

use super::tally::{Command, Tally};
use super::{Directory, Three, at, block, builder, list, turn, until};
use copycat::{
    Consistency, Error, LocalNetwork, Outcome, Role, Server, ServerError, Storage, Transport,
};
use std::sync::mpsc;
use std::time::Duration;

#[test]
fn custom_machine_has_the_same_state_on_three_servers() {
    let _turn = turn();
    let three = Three::start(None);
    for (n, through) in (1..=30).zip([1, 2, 3].into_iter().cycle()) {
        assert_eq!(three.add(through, n), Ok(n * (n + 1) / 2), "through server {through}");
    }
    for id in 1..=3 {
        let server = three.server(id);
        let latest = block(server.query((), Consistency::Linearizable)).unwrap();
        assert_eq!(latest.output, 465);
        let local = block(server.query_at((), latest.index)).unwrap();
        assert_eq!((local.output, local.consistency), (465, Some(Consistency::Sequential)));
    }
    three.shut_down();
}

#[test]
fn audit_of_reads_needs_an_audit_log_and_the_store() {
    let network = LocalNetwork::new();
    let reads = || builder(&network, None, 1).audit_reads("s/");
    for (server, cause) in [(reads(), "call `audit`"), (reads().audit("unused"), "the store")] {
        let refused = server.bootstrap(list()).unwrap_err();
        assert!(refused.to_string().contains(cause), "{refused}");
    }
}

#[test]
fn listeners_are_notified_of_a_new_leader() {
    let _turn = turn();
    let mut three = Three::start(None);
    let old = three.leader();
    let (told, heard) = mpsc::channel();
    for server in three.running().filter(|s| s.id() != old) {
        let (id, leaders, roles) = (server.id(), told.clone(), told.clone());
        server.on_leader(move |leader, term| {
            leaders.send((id, Some(leader), Role::Follower, term)).unwrap();
        });
        server.on_state_change(move |role, term| roles.send((id, None, role, term)).unwrap());
    }
    drop(told);
    let term = three.server(old).state().term;
    assert_eq!(three.add(old, 5), Ok(5));
    three.take(old).shutdown().unwrap();
    let new = three.leader();
    assert_ne!(new, old);
    assert_eq!(three.add(new, 6), Ok(11));
    three.shut_down();
    let all: Vec<_> = heard.iter().collect();
    let leads = |&(id, _, role, at): &(u64, Option<u64>, Role, u64)| {
        id == new && role == Role::Leader && at > term
    };
    assert!(all.iter().any(leads), "it says of itself that it leads: {all:?}");
    let told_by = |server: u64| {
        all.iter().any(|&(id, leader, _, at)| {
            (id == new) == (server == new) && leader == Some(new) && at > term
        })
    };
    assert!(told_by(new) && told_by(old), "both say who leads: {all:?}");
}

#[test]
fn mapped_files_survive_a_restart_of_all_servers() {
    let _turn = turn();
    let mut three = Three::start(Some(Directory::new("again")));
    for n in 1..=100 {
        three.add(n % 3 + 1, n).unwrap();
    }
    for round in 1..=3 {
        // Each server's directory and address are free as soon as it has ended.
        for id in 1..=3 {
            three.take(id).shutdown().unwrap();
            let again = three.builder(id).bootstrap(list()).unwrap();
            three.servers[Three::place(id)] = Some(again);
        }
        assert_eq!(three.sum(round), Ok(5050), "round {round}");
    }
    three.shut_down();
}

/// First one server moves, then all of them at the same time.
#[test]
fn moved_servers_are_found_by_their_identity() {
    let _turn = turn();
    let mut three = Three::start(Some(Directory::new("moved")));
    assert_eq!(three.add(1, 4), Ok(4));
    // A server that does not know its cluster yet is refused with another bootstrap list.
    let has_joined = |server: &Server<Tally>| {
        block(server.query((), Consistency::Sequential)).is_ok_and(|own| own.output == 4)
    };
    until("all know their cluster", || three.running().all(has_joined).then_some(()));
    let start = |three: &mut Three, id, list: &[(u64, String)]| {
        let address = list[Three::place(id)].1.clone();
        let server = three.builder(id).peer_address(address).bootstrap(list.to_vec()).unwrap();
        three.servers[Three::place(id)] = Some(server);
    };
    let recorded = |three: &Three, list: &[(u64, String)]| {
        until("all know the new addresses", || {
            let known = |server: &Server<Tally>| {
                let cluster = server.cluster();
                let members = cluster.members().map(|m| (m.id(), m.peer_address().to_string()));
                members.eq(list.iter().cloned())
            };
            three.running().all(known).then_some(())
        });
    };
    let mut list = list().to_vec();
    list[2].1 = "elsewhere-3".into();
    three.take(3).shutdown().unwrap();
    start(&mut three, 3, &list);
    recorded(&three, &list);
    assert_eq!(three.add(3, 5), Ok(9));
    // They exchange some of their addresses.
    let list = [(1, "elsewhere-3".into()), (2, at(1)), (3, "elsewhere-1".into())];
    for id in 1..=3 {
        three.take(id).shutdown().unwrap();
    }
    for id in 1..=3 {
        start(&mut three, id, &list);
    }
    assert_eq!(three.sum(three.leader()), Ok(9));
    recorded(&three, &list);
    three.shut_down();
}

#[test]
fn restarted_in_memory_server_counts_as_a_new_one() {
    let _turn = turn();
    let mut three = Three::start(None);
    assert_eq!(three.add(1, 7), Ok(7));
    let leader = three.leader();
    let gone = (1..=3).find(|&id| id != leader).unwrap();
    three.take(gone).shutdown().unwrap();
    let stranger = three.builder(gone).bootstrap(list()).and_then(copycat::Server::wait);
    let refused = stranger.unwrap_err().to_string();
    assert!(refused.contains("another data directory"), "{refused}");
    block(three.server(leader).cluster().member(gone).unwrap().by_force().remove()).unwrap();
    let back = three.builder(gone).join([at(leader)]).unwrap();
    three.servers[Three::place(gone)] = Some(back);
    assert_eq!(three.sum(gone), Ok(7));
    let found = until("it has the state", || {
        let own = block(three.server(gone).query((), Consistency::Sequential)).ok()?;
        (own.output == 7).then_some(own.output)
    });
    assert_eq!(found, 7);
    three.shut_down();
}

#[test]
fn a_leader_that_is_cut_off_answers_nothing_and_comes_back() {
    let _turn = turn();
    let three = Three::start(None);
    assert_eq!(three.add(2, 1), Ok(1));
    let old = three.leader();
    let others: Vec<u64> = (1..=3).filter(|&id| id != old).collect();
    others.iter().for_each(|&other| three.network.cut(&at(old), &at(other)));
    let lost = block(three.server(old).submit(Command::Add(1000))).unwrap_err();
    assert_eq!(lost.outcome(), Outcome::Unknown, "{lost:?}");
    let new = until("another leader", || {
        others.iter().copied().find(|&id| three.server(id).state().role == Role::Leader)
    });
    assert_eq!(three.add(new, 2), Ok(3), "what nobody else has was never done");
    let asked = three.server(old).query((), Consistency::Linearizable);
    let blind = block(async_std::future::timeout(Duration::from_millis(300), asked));
    assert!(!matches!(blind, Ok(Ok(_))), "{blind:?}");
    others.iter().for_each(|&other| three.network.mend(&at(old), &at(other)));
    assert_eq!(three.sum(old), Ok(3));
    three.shut_down();
}

#[test]
fn in_memory_log_is_compacted_and_limited() {
    let _turn = turn();
    let network = LocalNetwork::new();
    let server = builder(&network, None, 1).memory_limit(8 << 20).bootstrap([(1, at(1))]).unwrap();
    // Eight times as much as fits, so entries that a snapshot contains must be dropped. A client
    // that writes faster than that is refused, and may try again.
    let mut refused = 0;
    for _ in 0..256 {
        until("there is room again", || {
            match block(server.submit(Command::Fill("7".repeat(256 << 10)))) {
                Ok(_) => Some(()),
                Err(Error::StorageFull) => {
                    refused += 1;
                    None
                }
                Err(other) => panic!("{other}"),
            }
        });
    }
    until("there is room again", || block(server.submit(Command::Add(1))).ok());
    eprintln!("{refused} times it was full");
    server.shutdown().unwrap();
    // A limit that is too small for one segment is reported.
    let small = builder(&network, None, 1).memory_limit(1 << 10).bootstrap([(1, at(1))]);
    assert!(small.unwrap_err().to_string().starts_with("memory: "));
}

#[test]
fn a_second_address_is_served_as_long_as_the_server_runs() {
    let network = LocalNetwork::new();
    let server =
        builder(&network, None, 1).client_address("clients").bootstrap([(1, at(1))]).unwrap();
    let client = network.host("client");
    assert!(block(client.dial("clients")).is_ok() && block(client.dial(&at(1))).is_ok());
    let taken = builder(&network, None, 2)
        .client_address("clients")
        .bootstrap([(2, at(2))])
        .unwrap_err()
        .to_string();
    assert!(taken.contains("the client address clients"), "{taken}");
    server.shutdown().unwrap();
    assert!(block(client.dial("clients")).is_err() && block(client.dial(&at(1))).is_err());
}

#[test]
fn builder_errors_name_the_cause() {
    let network = LocalNetwork::new();
    let told = |result: Result<Server<Tally>, ServerError>| result.unwrap_err().to_string();
    let nowhere = Server::<Tally>::builder(1).transport(network.host("a")).bootstrap([(1, "a")]);
    assert!(told(nowhere).contains("no storage"));
    assert!(told(builder(&network, None, 4).bootstrap(list())).contains("server 4"));
    assert!(told(builder(&network, None, 4).join(Vec::<String>::new())).contains("join"));
    assert!(told(builder(&network, None, 0).join([at(1)])).contains("0 is not a valid server id"));
    let listed = builder(&network, None, 1).bootstrap([(1, at(1)), (0, at(2))]);
    assert!(told(listed).contains("0 is not a valid server id"));
    let homeless =
        Server::<Tally>::builder(1).storage(Storage::Memory).transport(network.host("a"));
    assert!(told(homeless.join(["b"])).contains("peer address"));
    let anywhere = builder(&network, None, 1).peer_address("0.0.0.0:9700").join([at(2)]);
    assert!(told(anywhere).contains("given the peer address 0.0.0.0:9700"));
    let (tcp, any) = (|| Server::<Tally>::builder(1).storage(Storage::Memory), "0.0.0.0:0");
    for open in [tcp().peer_address(any), tcp().client_address(any), tcp().http_address(any)] {
        assert!(told(open.bootstrap([(1, "127.0.0.1:0")])).contains("or call `insecure`"));
    }
    let first = builder(&network, None, 1).bootstrap([(1, at(1))]).unwrap();
    let twice = told(builder(&network, None, 1).bootstrap([(1, at(1))]));
    assert!(twice.contains("the peer address host-1") && twice.contains("listens"), "{twice}");
    first.shutdown().unwrap();
}
