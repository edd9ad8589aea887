//! Connects the fence of a site to the roles: it ends a role, delays the next one, and persists a yield.

use zk_wire::timeline::Timeline;
use zk_wire::{Sid, Zxid};

use super::Peer;
use super::role::Role;
use crate::io::{Output, Outputs};
use crate::site::{Effect, Fence, RegistryView, Rejoined, SiteInput, Standing, awaited_sites};
use crate::status::PeerEvent;
use crate::time::Now;

impl Peer {
    /// Tells a starting server the registered `sites`, each as the list of its servers. It takes no role until those have
    /// answered that may have replaced it. `requires_contact` is the setting `quorate.site.requireContact`, if there is one.
    pub fn await_sites(
        &mut self,
        sites: Vec<Vec<Sid>>,
        rejoined: &Rejoined,
        requires_contact: Option<bool>,
    ) {
        let own = Standing::new(&self.status(), RegistryView::default());
        let awaited = awaited_sites(&own, sites, rejoined, requires_contact);
        self.local.fence.await_sites(awaited);
    }

    pub(super) fn site_input(&mut self, input: SiteInput, now: Now, out: &mut Outputs) {
        match input {
            SiteInput::Unanswered(sid) => {
                self.update_fence(|fence| fence.unanswered(sid), now, out)
            }
            SiteInput::AllAnswered => self.update_fence(Fence::all_answered, now, out),
            SiteInput::NoPromotion => {
                self.update_fence(|fence| fence.await_sites(Vec::new()), now, out)
            }
            SiteInput::Statement {
                other,
                host,
                is_signed,
                registry,
            } => {
                if is_signed {
                    self.local.record_site_server(other.sid, host);
                }
                let own = Standing::new(&self.status(), registry);
                let proposed = self.local.ensemble.proposed();
                let awaits_config = own.serves && self.role.leading().is_none()
                    || proposed.is_some_and(|config| config.version >= other.config.version);
                let mut effect = None;
                let judge = |fence: &mut Fence| {
                    effect = fence.judge((&own, &other), is_signed, awaits_config, now.mono);
                };
                self.update_fence(judge, now, out);
                out.extend(effect.map(|effect| {
                    Output::Event(PeerEvent::NewerConfig {
                        from: other.sid,
                        config: Box::new(other.config),
                        is_forced: effect == Effect::Superseded,
                    })
                }));
            }
        }
    }

    pub(super) fn advance_fence_if_due(&mut self, now: Now, out: &mut Outputs) {
        if self.local.fence.deadline().is_some_and(|at| at <= now.mono) {
            self.update_fence(|_| {}, now, out);
        }
    }

    /// Applies `change` to the fence, and then ends or allows a role accordingly.
    fn update_fence(&mut self, change: impl FnOnce(&mut Fence), now: Now, out: &mut Outputs) {
        let fence = &mut self.local.fence;
        let (was_open, had_yielded, blocker) =
            (fence.is_open(), fence.has_yielded(), fence.blocker());
        change(fence);
        fence.advance(now.mono);
        let (is_open, has_yielded) = (fence.is_open(), fence.has_yielded());
        let new_blocker = fence.blocker().filter(|new| Some(new) != blocker.as_ref());
        out.extend(new_blocker.map(PeerEvent::Blocked).map(Output::Event));
        if was_open && !is_open {
            self.local.stop_read_only(out);
            if !matches!(self.role, Role::Draining) {
                self.end_role("another side of a fork has precedence", true, now, out);
            }
            self.local.election.cancel_transfer();
            self.local.clients.state_replaced(out);
        }
        // Without its whole history, a server cannot make a side live, so it need not remember a yield.
        if had_yielded != has_yielded && self.local.has_whole_history() {
            let timeline = Timeline {
                yielded: has_yielded.then(|| Zxid::from_wire(self.local.ensemble.version())),
                ..self.local.custody.timeline().clone()
            };
            self.local.store_timeline(timeline, out);
        }
        if is_open && !was_open {
            self.local.election.discard_early_votes();
            self.elect_when_drained(now, out);
        }
    }
}
