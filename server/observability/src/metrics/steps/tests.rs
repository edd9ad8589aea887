//! Tests the metrics for the queue sizes and latencies of each stage of request processing.

use bytes::Bytes;
use zk_wire::Xid;
use zk_wire::client::Request;

use super::*;

const CONN: ConnId = ConnId(1);

fn ms(n: u64) -> Duration {
    Duration::from_millis(n)
}

fn frame(request: Request) -> ClientFrame {
    ClientFrame::Request {
        xid: Xid(1),
        request,
        body: Bytes::new(),
    }
}

fn read() -> ClientFrame {
    frame(Request::GetData {
        path: "/a".into(),
        watch: false,
    })
}

fn write() -> ClientFrame {
    frame(Request::SetData {
        path: "/a".into(),
        data: None,
        version: -1,
    })
}

fn times(began: u64, decided: u64, done: u64) -> StepTimes {
    StepTimes {
        began: ms(began),
        decided: ms(decided),
        done: ms(done),
    }
}

/// Returns the number and the sum of the observations in a summary metric.
fn seen(summary: &crate::metrics::Summary) -> (u64, u64) {
    (summary.count(), summary.sum())
}

#[test]
fn write_and_reads_queued_behind_it_record_stage_metrics() {
    let (m, mut steps) = (ProcessorMetrics::default(), StepTracker::default());
    steps.on_request(&m, CONN, &write(), [ms(7), ms(10)]);
    steps.on_proposed(false);
    steps.end_step(&m, times(10, 12, 15));
    for _ in 0..2 {
        steps.on_request(&m, CONN, &read(), [ms(20), ms(20)]);
        steps.end_step(&m, times(20, 20, 20));
    }
    steps.end_turn(&m, ms(21));
    assert_eq!(
        (m.requests_queued.value(), seen(&m.request_queue_time)),
        (3, (3, 3))
    );
    assert_eq!((seen(&m.prepare), seen(&m.propose)), ((1, 2), (1, 3)));
    assert_eq!(seen(&m.connection_queue_len), (3, 1 + 2 + 3));
    assert_eq!(m.turn.count(), 0, "nothing was answered");

    steps.on_applied();
    for _ in 0..3 {
        steps.on_reply(&m, CONN, ms(30));
    }
    steps.end_step(&m, times(30, 31, 34));
    steps.end_turn(&m, ms(35));
    assert_eq!(
        (seen(&m.write_wait), seen(&m.read_wait)),
        ((1, 20), (2, 20))
    );
    assert_eq!(
        (seen(&m.reads_after_write), seen(&m.pending_connections)),
        ((1, 2), (1, 1))
    );
    assert_eq!((seen(&m.write_answer), m.read_answer.count()), ((1, 4), 0));
    for (summary, sum) in [
        (&m.turn, 5),
        (&m.turn_reads, 2),
        (&m.turn_writes, 1),
        (&m.turn_commits, 1),
        (&m.reads_answered, 2),
        (&m.commits_applied, 1),
        (&m.apply_time, 4),
        (&m.queues_drained, 1),
        (&m.turn_reads_after_write, 2),
    ] {
        assert_eq!(seen(summary), (1, sum));
    }
}

#[test]
fn immediate_read_records_answer_time_but_no_queue_metrics() {
    let (m, mut steps) = (ProcessorMetrics::default(), StepTracker::default());
    steps.on_request(&m, CONN, &read(), [ms(0), ms(0)]);
    steps.on_reply(&m, CONN, ms(1));
    steps.end_step(&m, times(0, 1, 2));
    assert_eq!(
        (seen(&m.read_answer), m.connection_queue_len.count()),
        ((1, 2), 0)
    );
    assert_eq!((m.reads_after_write.count(), m.prepare.count()), (0, 0));
}

#[test]
fn durable_appends_record_log_and_ack_latency() {
    let (m, mut steps) = (ProcessorMetrics::default(), StepTracker::default());
    for (seq, proposed_ms) in [(1, 1000), (3, 1004), (4, 1006)] {
        steps.on_append(&m, DiskSeq(seq), ms(seq), Some(proposed_ms));
    }
    steps.on_durable(&m, DiskSeq(3), ms(10), Some(1005));
    assert_eq!(
        (seen(&m.log_durable), seen(&m.ack)),
        ((2, 9 + 7), (2, 5 + 1))
    );
    steps.on_durable(&m, DiskSeq(9), ms(10), None);
    assert_eq!((m.log_durable.count(), m.ack.count()), (3, 2));
    assert_eq!(m.logged.value(), 3);
}
