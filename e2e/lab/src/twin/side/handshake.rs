//! The session handshake: encodes the connect request and decodes the response.

use anyhow::{Result, bail};

use super::super::link::FrameReadResult;
use super::super::reply::{self, Cursor, Normalizer, Value};
use super::super::script::{ConnectParams, ConnectTarget, Session};
use super::super::transcript::{Transcript, TranscriptEntry};
use super::{ANSWER_LIMIT, BARRIER, GREETING_LENGTHS, SavedSession, Side};

impl Side {
    /// Encodes a connect request as a length-prefixed frame.
    pub(super) fn greeting(&self, hello: &ConnectParams) -> Vec<u8> {
        let zeros = |length: usize| vec![0; length];
        let kept = |slot: &u8| {
            let kept = self.sessions.get(slot);
            kept.map(|kept| (kept.id, kept.password.clone()))
        };
        let (id, password) = match &hello.session {
            Session::New => (0, hello.password.map(zeros)),
            Session::Of(slot) => {
                let (id, password) = kept(slot).unwrap_or((1, zeros(16)));
                (id, Some(password))
            }
            Session::Forged(slot) => {
                let (id, mut password) = kept(slot).unwrap_or((1, zeros(16)));
                password.reverse();
                (id, Some(password))
            }
            Session::Stranger(id) => (*id, Some(Normalizer::password(*id))),
        };
        let seen = hello.seen.map_or(0, |seen| seen + self.normalizer.base);
        let mut body = Vec::with_capacity(48);
        body.extend_from_slice(&hello.version.to_be_bytes());
        body.extend_from_slice(&seen.to_be_bytes());
        body.extend_from_slice(&hello.timeout.to_be_bytes());
        body.extend_from_slice(&id.to_be_bytes());
        match password {
            None => body.extend_from_slice(&(-1i32).to_be_bytes()),
            Some(password) => {
                let length = i32::try_from(password.len()).unwrap_or(i32::MAX);
                body.extend_from_slice(&length.to_be_bytes());
                body.extend_from_slice(&password);
            }
        }
        if let Some(read_only) = hello.read_only {
            body.push(u8::from(read_only));
        }
        if let Some(cut) = hello.cut {
            body.truncate(cut);
        }
        let length = i32::try_from(body.len()).unwrap_or(i32::MAX);
        let mut out = length.to_be_bytes().to_vec();
        out.extend_from_slice(&body);
        out
    }

    pub(super) fn greeted(
        &mut self,
        number: u8,
        target: ConnectTarget,
        out: &mut Transcript,
    ) -> Result<()> {
        let Some(conn) = self.conns.get_mut(&number) else {
            bail!("connection {number} was not opened");
        };
        match conn.link.receive(ANSWER_LIMIT)? {
            FrameReadResult::Frame(frame) => {
                conn.greeted = true;
                let (item, session) = greeting(&frame, &mut self.normalizer);
                out.push((number, item));
                match session {
                    Some((id, password)) => {
                        let kept = SavedSession {
                            id,
                            password,
                            target,
                        };
                        self.sessions.insert(number, kept);
                        if self.ensemble {
                            let bytes = conn.barrier(true);
                            conn.link.send(&bytes);
                            self.receive(number, false, out)?;
                        }
                    }
                    None => self.receive(number, true, out)?,
                }
            }
            FrameReadResult::Closed(rest) => {
                self.conns.remove(&number);
                out.push((number, TranscriptEntry::Closed(rest)));
            }
            FrameReadResult::Silence => out.push((number, TranscriptEntry::Silence)),
        }
        Ok(())
    }
}

/// Decodes a connect response. Also returns the session id and password, if a session was established.
fn greeting(
    frame: &[u8],
    normalizer: &mut Normalizer,
) -> (TranscriptEntry, Option<(i64, Vec<u8>)>) {
    if !GREETING_LENGTHS.contains(&frame.len()) {
        return (
            TranscriptEntry::Reply(BARRIER, reply::reply(BARRIER, frame, normalizer)),
            None,
        );
    }
    let mut cursor = Cursor::new(frame);
    let mut fields = Vec::new();
    let mut session = None;
    let mut read = || -> Option<()> {
        fields.push(("version", Value::Number(cursor.int()?.into())));
        fields.push(("timeOut", Value::Number(cursor.int()?.into())));
        let id = cursor.long()?;
        fields.push(("session", normalizer.session(id)));
        let password = cursor.bytes()??;
        let word = if id != 0 && password == Normalizer::password(id) {
            session = Some((id, password));
            Value::Mapped("its password".to_owned())
        } else {
            Value::Bytes(Some(password))
        };
        fields.push(("password", word));
        Some(())
    };
    let _read_whole: Option<()> = read();
    fields.push(("rest", Value::Rest(cursor.rest().to_vec())));
    (TranscriptEntry::Greeting(fields), session)
}
