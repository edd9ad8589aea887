use super::*;
use crate::ids::Xid;

fn round_trip(packet: Packet, side: PacketSource) {
    let raw = packet.encode();
    let mut buf = BytesMut::new();
    for (i, byte) in raw.iter().enumerate() {
        assert_eq!(
            Packet::take(&mut buf, side, 4096),
            Ok(None),
            "{packet:?} at {i}"
        );
        buf.extend_from_slice(&[*byte]);
    }
    assert_eq!(Packet::take(&mut buf, side, 4096), Ok(Some(packet)));
    assert!(buf.is_empty());
}

const INFO: LearnerInfo = LearnerInfo {
    waits_for_listing: false,
    ensemble: None,
    config: None,
    accepted_epoch: Epoch(3),
    sid: Sid(1),
    config_version: 0x1_0000_0000,
    supports_transfer: false,
    supports_heartbeats: false,
    supports_keeper: true,
    commits_early: true,
    accepts_no_room: true,
    wants_log: true,
    instance: None,
};

#[test]
fn packets_survive_a_round_trip_byte_by_byte() {
    let z = Zxid::new(Epoch(1), 2);
    let request = ForwardedRequest {
        session: SessionId(5),
        xid: Xid(1),
        op: 1,
        body: Bytes::from_static(b"body"),
        auth: vec![Id::new("ip", "127.0.0.1")],
    };
    let txn = Bytes::from_static(b"txn");
    for packet in [
        Packet::Sessions(SessionPacket::LeaseLinkOffer { token: u64::MAX }),
        Packet::Sessions(SessionPacket::AttachLeaseLink {
            token: 1,
            sid: Sid(2),
            instance: 3,
        }),
        Packet::Request(request),
        Packet::Proposal {
            zxid: z,
            txn: txn.clone(),
        },
        Packet::Ack(z),
        Packet::Commit(z),
        Packet::PingReply {
            zxid: z,
            touched: vec![(SessionId(1), 2)],
        },
        Packet::PingReply {
            zxid: z,
            touched: vec![],
        },
        Packet::Revalidate {
            session: SessionId(1),
            timeout_ms: 4,
        },
        Packet::FollowerInfo(INFO),
        Packet::ObserverInfo(INFO),
        Packet::AckEpoch {
            last_zxid: z,
            current_epoch: Some(Epoch(0)),
        },
        Packet::AckEpoch {
            last_zxid: z,
            current_epoch: None,
        },
    ] {
        round_trip(packet, PacketSource::Learner);
    }
    for packet in [
        Packet::Ping { zxid: z },
        Packet::Revalidated {
            session: SessionId(1),
            valid: true,
        },
        Packet::Sync,
        Packet::CommitIfLogged(z),
        Packet::SegmentEnd(z),
        Packet::Inform { zxid: z, txn },
        Packet::NewLeader {
            zxid: z,
            config: None,
        },
        Packet::UpToDate,
        Packet::Diff(z),
        Packet::Trunc(z),
        Packet::Snap(z),
        Packet::LeaderInfo(Epoch(1)),
    ] {
        round_trip(packet, PacketSource::Leader);
    }
}

#[test]
fn quorate_capabilities_are_appended_after_apache_learner_info_fields() {
    let info = |supports_transfer, heartbeats| LearnerInfo {
        accepted_epoch: Epoch(3),
        sid: Sid(1),
        config_version: 7,
        waits_for_listing: false,
        ensemble: None,
        config: None,
        supports_transfer,
        supports_heartbeats: heartbeats,
        supports_keeper: false,
        commits_early: false,
        accepts_no_room: false,
        wants_log: false,
        instance: None,
    };
    let [short, long] = [false, true].map(|ours| info(ours, ours).encode());
    assert_eq!((short.len(), long.len()), (20, 28));
    assert!(long.starts_with(&short));
    for (supports_transfer, heartbeats) in [(true, true), (true, false), (false, true)] {
        let info = info(supports_transfer, heartbeats);
        round_trip(Packet::FollowerInfo(info.clone()), PacketSource::Learner);
        round_trip(Packet::ObserverInfo(info), PacketSource::Learner);
    }
    let beat = Heartbeat {
        stamp: 7,
        interval_ms: 200,
        timeout_ms: 2000,
    };
    round_trip(Packet::Heartbeat(beat), PacketSource::Learner);
    round_trip(Packet::Heartbeat(beat), PacketSource::Leader);
}

#[test]
fn learner_info_with_an_instance_round_trips_and_sets_both_of_its_capability_bits() {
    for current_epoch in [None, Some(Epoch(2))] {
        let instance = Some(Instance {
            lineage: None,
            id: u64::MAX,
            current_epoch,
        });
        let info = LearnerInfo { instance, ..INFO };
        assert_eq!(info.encode()[27] - INFO.encode()[27], 8 | 64);
        round_trip(Packet::FollowerInfo(info), PacketSource::Learner);
    }
}

#[test]
fn session_packets_and_rejections_survive_a_round_trip() {
    let (epoch, counter) = (Epoch(2), 1 << 40);
    let end = |complete_since| SessionPacket::MovesEnd { complete_since };
    for packet in [
        SessionPacket::ReportMoves,
        SessionPacket::Moves(vec![(SessionId(-5), MoveId { epoch, counter }); 2]),
        end(None),
        end(Some(epoch)),
        SessionPacket::EpochSealed,
        SessionPacket::Renew(vec![(SessionId(1), 4000)]),
        SessionPacket::Renewed { all_alive: true },
    ] {
        round_trip(Packet::Sessions(packet), PacketSource::Leader);
    }
    round_trip(Packet::DuplicateId, PacketSource::Leader);
    round_trip(Packet::Unlisted, PacketSource::Leader);
    let identified = LearnerInfo {
        waits_for_listing: true,
        ensemble: Some(crate::EnsembleId(7)),
        config: Some("server.1=a:2888:3888".into()),
        ..INFO
    };
    round_trip(Packet::FollowerInfo(identified), PacketSource::Learner);
    round_trip(Packet::ForeignHistory, PacketSource::Leader);
    let servers = vec![(Sid(1), true), (Sid(7), false)];
    round_trip(Packet::KeeperSupport(servers), PacketSource::Leader);
    round_trip(
        Packet::Capacity(Capacity {
            snapshot_bytes: 7,
            is_log_full: true,
            ..Capacity::UNLIMITED
        }),
        PacketSource::Learner,
    );
}

#[test]
fn probe_round_number_round_trips_through_zxid_and_transaction_zxids_decode_to_none() {
    assert_eq!(probe_round(probe_zxid(1)), Some(1));
    assert_eq!(probe_round(probe_zxid(1 << 40)), Some(1 << 40));
    assert_eq!(probe_round(Zxid::ZERO), None);
    assert_eq!(probe_round(Zxid::from_wire(i64::MAX)), None);
}

#[test]
fn ping_reply_without_sessions_encodes_empty_buffer_and_ping_encodes_null_buffer() {
    let zxid = Zxid::from_u64(7);
    let raw = Packet::PingReply {
        zxid,
        touched: vec![],
    }
    .encode();
    assert_eq!(raw.get(12..16), Some(&[0; 4][..]));
    let raw = Packet::Ping { zxid }.encode();
    assert_eq!(raw.get(12..16), Some(&[0xff; 4][..]));
}

#[test]
fn negative_or_oversized_packet_length_is_rejected_before_payload_arrives() {
    for len in [-2, 4097, i32::MAX] {
        let mut w = Writer::new();
        w.i32(2);
        w.i64(1);
        w.i32(len);
        let mut buf = BytesMut::from(w.into_bytes().as_ref());
        assert!(
            Packet::take(&mut buf, PacketSource::Leader, 4096).is_err(),
            "{len}"
        );
    }
    let mut w = Writer::new();
    w.i32(2);
    w.i64(1);
    w.i32(-1);
    w.i32(i32::MAX);
    let mut buf = BytesMut::from(w.into_bytes().as_ref());
    assert!(Packet::take(&mut buf, PacketSource::Leader, 4096).is_err());
}
