//! Tests a connection's send queue: write order, overflow, pauses, and the reports for the core.

use std::sync::Arc;

use futures::FutureExt;
use tokio::io::AsyncReadExt;
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;

use super::*;

#[tokio::test]
async fn frames_leave_in_order_and_then_the_connection_closes() {
    let outbox = Outbox::new(1 << 20);
    let large = Bytes::from(vec![7; COPY_MAX_BYTES]);
    outbox.push_frame(&Bytes::from_static(b"ab").into());
    outbox.push(large.clone()).unwrap();
    outbox.push(Bytes::from_static(b"c")).unwrap();
    outbox.finish("done");
    let mut sink = Vec::new();
    assert_eq!(outbox.drain_to(&mut sink).await.unwrap(), "done");
    let mut expected = b"\0\0\0\x02ab".to_vec();
    expected.extend_from_slice(&large);
    expected.push(b'c');
    assert_eq!(sink, expected);
}

#[tokio::test]
async fn partial_writes_of_many_chunks_continue_at_the_right_byte() {
    let outbox = Outbox::new(1 << 20);
    let mut expected = Vec::new();
    for n in 0..40 {
        let len = [3, COPY_MAX_BYTES + 1][n % 2];
        let bytes: Vec<u8> = (0..=250).cycle().skip(n).take(len).collect();
        expected.extend_from_slice(&bytes);
        outbox.push(bytes.into()).unwrap();
    }
    outbox.finish("done");
    let (mut near, mut far) = tokio::io::duplex(7_001);
    let writer = tokio::spawn(async move { outbox.drain_to(&mut near).await });
    let mut read = Vec::new();
    tokio::io::AsyncReadExt::read_to_end(&mut far, &mut read)
        .await
        .unwrap();
    assert!(read == expected);
    assert_eq!(writer.await.unwrap().unwrap(), "done");
}

#[tokio::test]
async fn sockets_take_turns_at_the_start_of_a_burst_of_notifications() {
    let (outboxes, mut sockets) = (
        [(); 2].map(|()| Outbox::new(1 << 20)),
        [Vec::new(), Vec::new()],
    );
    for (outbox, socket) in outboxes.iter().zip(&mut sockets) {
        outbox.push_frame(&ReplyFrame::event(frame(3 * BURST_WRITE_BYTES)));
        outbox.flush_inline();
        outbox.finish("done");
        assert!(outbox.drain_to(socket).now_or_never().is_none());
    }
    assert_eq!(sockets.map(|written| written.len()), [BURST_WRITE_BYTES; 2]);
}

#[test]
fn backlog_over_limit_overflows_but_single_large_reply_is_accepted() {
    let outbox = Outbox::new(10);
    outbox
        .push(Bytes::from_static(b"more than ten bytes"))
        .unwrap();
    assert_eq!(outbox.push(Bytes::from_static(b"x")), Err(Overflow));
}

fn frame(len: usize) -> Bytes {
    Bytes::from(vec![7; len])
}

/// Polls the writer of `outbox` once, and returns whether it has ended.
fn has_ended<F: Future>(writer: std::pin::Pin<&mut F>) -> bool {
    futures::FutureExt::now_or_never(writer).is_some()
}

#[tokio::test]
async fn bytes_in_flight_count_against_the_limit_until_the_socket_accepts_them() {
    let outbox = Outbox::new(200_000);
    let (mut near, _far) = tokio::io::duplex(1000);
    outbox.push(frame(120_000)).unwrap();
    assert!(!has_ended(std::pin::pin!(outbox.drain_to(&mut near))));
    assert_eq!(outbox.push(frame(90_000)), Err(Overflow));
    outbox.push(frame(70_000)).unwrap();
}

#[tokio::test]
async fn report_is_due_once_for_a_refused_shared_read_and_again_after_its_last_byte() {
    let outbox = Outbox::new(usize::MAX);
    let (mut near, mut far) = tokio::io::duplex(50_000);
    let mut writer = std::pin::pin!(outbox.drain_to(&mut near));
    outbox.push_shared_read(&frame(120_000).into());
    for (bytes, own_bytes) in [(70_004, 120_000), (20_004, 120_000), (0, 0)] {
        assert!(!has_ended(writer.as_mut()));
        assert_eq!([(); 2].map(|()| outbox.claim_report()), [true, false]);
        let SocketEvent::Unsent(unsent) = outbox.report() else {
            panic!("not a report on the queue");
        };
        assert_eq!((unsent.bytes, unsent.own_bytes), (bytes, own_bytes));
        far.read_buf(&mut Vec::with_capacity(50_000)).await.unwrap();
    }
}

#[tokio::test]
async fn pause_holds_the_queue_back_and_discard_drops_it() {
    let outbox = Outbox::new(usize::MAX);
    let (mut near, mut far) = tokio::io::duplex(1 << 20);
    {
        let mut writer = std::pin::pin!(outbox.drain_to(&mut near));
        for (is_paused, pending) in [(true, 104), (false, 0), (true, 104)] {
            outbox.pause(is_paused);
            outbox.push_frame(&frame(100).into());
            outbox.flush();
            assert!(!has_ended(writer.as_mut()));
            assert_eq!(outbox.pending_bytes(), pending);
        }
        outbox.discard("the lease has ended");
        assert!(has_ended(writer));
    }
    drop(near);
    assert_eq!(far.read_to_end(&mut Vec::new()).await.unwrap(), 2 * 104);
}

#[tokio::test]
async fn streamed_reply_is_sent_in_queue_order_and_generated_outside_socket_thread() {
    let outbox = Outbox::new(1 << 20);
    let sockets = std::thread::current().id();
    outbox.push(Bytes::from_static(b"<")).unwrap();
    outbox.push_stream((b'0'..=b'9').map(move |digit| {
        assert_ne!(std::thread::current().id(), sockets);
        Bytes::from(vec![digit])
    }));
    outbox.push(Bytes::from_static(b">")).unwrap();
    outbox.finish("done");
    let mut sink = Vec::new();
    outbox.drain_to(&mut sink).await.unwrap();
    assert_eq!(sink, b"<0123456789>");
}

#[tokio::test]
async fn streamed_reply_source_is_dropped_when_socket_write_fails() {
    let outbox = Outbox::new(1 << 20);
    let (alive, mut dropped) = mpsc::channel::<()>(1);
    outbox.push_stream(std::iter::repeat(alive).map(|_| frame(100)));
    let (mut near, far) = tokio::io::duplex(1000);
    drop(far);
    assert!(outbox.drain_to(&mut near).await.is_err());
    assert_eq!(timeout(DRAIN_TIMEOUT, dropped.recv()).await, Ok(None));
}

#[tokio::test(flavor = "multi_thread")]
async fn bytes_stay_in_order_whichever_thread_writes_them() {
    const NUMBERS: u32 = 2_000_000;
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let near = tokio::net::TcpStream::connect(listener.local_addr().unwrap());
    let (near, far) = tokio::join!(near, listener.accept());
    let (near, mut far) = (near.unwrap(), far.unwrap().0);
    // A small send buffer makes many writes partial.
    socket2::SockRef::from(&near)
        .set_send_buffer_size(64 * 1024)
        .unwrap();
    let (mut writer, direct) = PlainWriter::share(near.into_split().1);
    let outbox = Arc::new(Outbox::new(usize::MAX));
    outbox.attach_socket(direct);
    let task = tokio::spawn({
        let outbox = outbox.clone();
        async move { outbox.drain_to(&mut writer).await }
    });
    let pushing = spawn_blocking(move || {
        let next = Mutex::new(0..NUMBERS);
        std::thread::scope(|scope| {
            for burst in [1, 50, 3000] {
                let (next, outbox) = (&next, &outbox);
                scope.spawn(move || {
                    loop {
                        let mut next = next.lock().unwrap();
                        let numbers = next.by_ref().take(burst);
                        let bytes: Vec<u8> = numbers.flat_map(u32::to_be_bytes).collect();
                        if bytes.is_empty() {
                            return;
                        }
                        let pushed = outbox.push(bytes.into()).unwrap();
                        drop(next);
                        if pushed == Pushed::First {
                            outbox.flush_inline();
                        }
                    }
                });
            }
        });
        outbox
    });

    let expected: Vec<u8> = (0..NUMBERS).flat_map(u32::to_be_bytes).collect();
    let mut read = vec![0; expected.len()];
    // Read before calling `finish`, whose wake-up of the writer would hide a lost one.
    let reading = tokio::io::AsyncReadExt::read_exact(&mut far, &mut read);
    timeout(Duration::from_secs(60), reading)
        .await
        .unwrap()
        .unwrap();
    assert!(read == expected);
    pushing.await.unwrap().finish("done");
    assert_eq!(task.await.unwrap().unwrap(), "done");
}
