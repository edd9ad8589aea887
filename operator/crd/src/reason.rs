//! The reasons of the conditions of a `ZkEnsemble`, each with its meaning and the next step. `docs/operate/conditions.md` is
//! generated from this table. Alerts and users' programs match the names, so a released name never changes.

mod page;

use std::fmt;

pub use self::page::reason_reference;

/// A group of reasons in the manual.
struct Section {
    title: &'static str,
    introduction: &'static str,
    /// Each reason with its meaning and the next step, which is empty if there is nothing to do.
    rows: &'static [(Reason, &'static str, &'static str)],
}

macro_rules! reasons {
    ($($title:literal $introduction:literal { $($name:ident $meaning:literal $(=> $step:literal)?;)+ })+) => {
        /// The `reason` of a condition. The operator's steps also have one, for their Events and metrics.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Reason {
            $($(#[doc = concat!("`", stringify!($name), "`: see `docs/operate/conditions.md`.")] $name,)+)+
        }

        impl Reason {
            /// Returns the name, as the status has it.
            pub fn as_str(self) -> &'static str {
                match self {
                    $($(Self::$name => stringify!($name),)+)+
                }
            }
        }

        const SECTIONS: &[Section] = &[$(Section {
            title: $title,
            introduction: $introduction,
            rows: &[$((Reason::$name, $meaning, concat!($($step)?))),+],
        }),+];
    };
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl PartialEq<&str> for Reason {
    fn eq(&self, name: &&str) -> bool {
        self.as_str() == *name
    }
}

impl PartialEq<Reason> for String {
    fn eq(&self, reason: &Reason) -> bool {
        self == reason.as_str()
    }
}

reasons! {
    "Reasons of Degraded" "These reasons make `Degraded` True. Its message names the pod or object, and one next step. If there are \
    several problems, it shows the one to solve first." {
        VoterCrashing "a voter crashes repeatedly" => "read the server's last error in the message. The cause is often an invalid setting. `OOMKilled`: raise `resources.limits.memory`. `No space left on device`: [enlarge the volumes](../kubernetes/change.md#enlarge-the-volumes)";
        ObserverCrashing "an observer crashes repeatedly" => "the same";
        ContainerCrashing "another container of the pod crashes" => "read its log";
        RestoreFailed "the backup in `spec.bootstrap` cannot be restored" => "[read the message](../recover/restore.md#if-the-restore-fails): it has the reason";
        ImageNotPulled "the image does not exist or needs a pull secret, or it is below `quorate.dev` and not on the node" => "correct the image, or set `template.imagePullSecrets`";
        ContainerNotCreated "pods need something that is missing, such as a Secret or one of its keys" => "create it, or revert the spec";
        NoNodeFits "the pod cannot be scheduled" => "uncordon a drained node, add capacity, or change resources, tolerations or `voters.spread`. If its volume is on a lost node, run the command in the message";
        PodNotStopping "a deleted pod has outlasted its grace period, usually because its node is down" => "bring the node back, or force-delete the pod once the node is off";
        VotersUnavailable "a voter has not been ready for two minutes" => "look at its pod and node";
        VoterLagging "a voter has been more than a second behind the quorum for two minutes. `Ready` has this reason after ten seconds, and `DisruptionSafe` at once" => "[repair its disk or its network](../runbooks/ZkVoterSyncLag.md). Until then, [no other voter is stopped](../kubernetes/change.md#a-voter-that-lags)";
        ObserversUnavailable "an observer has not been ready for two minutes" => "the same";
        DeadlineExceeded "a pod has not been ready for ten minutes. Restarts have stopped" => "fix the cause, or revert the change";
        VoterReplaced "a replacement has the vote of an unavailable voter" => "[bring the node back, or delete the pod](../kubernetes/change.md#replace-a-voter-whose-node-is-lost)";
        JoinedOtherEnsemble "a pod serves the data of another ensemble, which it has joined at a reused address while it was empty. Writes through it have gone to that ensemble" => "delete the pod and its claims, as the message says. For the backup pod, this is a reason of `BackupHealthy`";
        DuplicateServerId "a second running server has a member's id. Either the leader has refused it, or it keeps the member out" => "stop that server: an old one from before a migration, a clone, or a force-deleted pod. If it is an observer of another site, [change its ids](../sites/set-up.md#server-ids)";
        QuorumLost "no leader has a quorum" => "see the runbook [ZkQuorumLost](../runbooks/ZkQuorumLost.md)";
        HistoryConflict "a server refuses the leader, which lacks its writes, for example after a recovery" => "[choose one history](../runbooks/ZkMemberBlocked.md#two-histories-conflict). `kubectl quorate export-diff` saves the writes, and `kubectl quorate accept-loss` gives them up";
        WitnessMissing "a running voter has lost data, so the election waits for an absent one" => "[start the absent voter](../runbooks/ZkMemberBlocked.md#a-witness-is-missing)";
        QuorumDataLost "too few voters have data to elect a leader" => "[continue with the data that is left](../runbooks/ZkQuorumLost.md#continue-with-the-data-that-is-left)";
        MembersUnreachable "the operator cannot connect to ready servers" => "allow it through NetworkPolicies to port 8080";
        StopBlocked "`spec.stopped` is set, but stopping now could lose data" => "unset it, and solve the problem in the message first";
        OldEnsembleNotFound "the StatefulSet in `bootstrap.fromEnsemble` cannot be used" => "[troubleshoot the migration](../migrate/from-statefulset.md#troubleshooting)";
        MigrationBlocked "votes cannot move" => "the same";
        OldServerRunning "an old server runs although its vote has moved" => "the same";
        OldServersRecreated "the old StatefulSet was scaled up after the migration" => "the same";
    }
    "Settings and volumes" "These reasons make `Degraded` True too." {
        SettingsRefused "a server could not start with a value in `spec.config`, a password Secret or a mounted file" => "correct it as the message describes";
        SettingsNotTaken "a server has not applied new settings after five minutes" => "look at the pod. Its kubelet may not update the ConfigMap";
        MemoryFull "the leader refuses writes that grow the data, or the server in the message has no memory [capacity](capacity.md) left. `Ready` stays True" => "[delete znodes, or add capacity](../runbooks/ZkWritesRefused.md#what-to-do)";
        DiskFull "the same for disk capacity" => "the same";
        VolumeNotBound "a claim gets no volume: the cluster has no default StorageClass, the class does not exist, or its provisioner fails" => "set `storageClassName` to a class that works. The operator replaces the claim";
        VolumesCannotGrow "the StorageClass or a quota does not allow larger volumes" => "set `allowVolumeExpansion: true`, raise the quota, or lower the size again";
        VolumesCannotMove "the new StorageClass does not exist, or there are too few voters to keep the data while a volume is replaced" => "correct the class, or set `voters.replicas` to 3";
        VolumesDeleted "a claim was deleted, and lasts only as long as its pod" => "delete no pod. `kubectl quorate restart` copies the data to new volumes, one at a time. Scale a single voter to three first. Without a quorum, [rescue the claim](../recover/volume-snapshots.md#rescue-a-deleted-claim)";
        VolumesCopied "the volumes are copies from another namespace or name" => "[make a clone](../recover/volume-snapshots.md#make-a-clone)";
        VolumesUnclear "the volumes of a deleted ensemble of this name are from different or unknown ensembles, or a clone has no copied claim" => "[delete or annotate the claims in the message](../kubernetes/uninstall.md#use-the-data-again)";
        ObjectsMissing "the StatefulSet or `zoo.cfg` is missing, and the operator may not write it" => "unset `suspend`, or correct the spec";
        ServersOutdated "a server in any site is older than 0.4.0, so the operator changes nothing" => "run 0.4.0 everywhere first: install its operator, set any `spec.image` to that release, wait until all servers run it, and upgrade again. If you have just changed to an old image, change back";
        InvalidSpec "the spec fails the operator's validation, or lowers a limit below what the data needs" => "correct the field that the message names";
        NameTaken "an object with a name that the ensemble needs has another owner, or lacks its [labels](../reference/labels.md#labels). For `NAME-connect` and `NAME-connect-N`, `Degraded` stays False, and the ensemble is managed without that object" => "rename that object, or choose another name for the ensemble";
        EarlierEnsembleLeaving "objects of a deleted ensemble of this name are still there" => "wait until Kubernetes has deleted them";
    }
    "Parts of the spec without effect" "These reasons leave `Degraded` False, and come with a warning event." {
        UnknownSettings "the servers ignore keys of `spec.config`" => "correct or remove them";
        PeerTlsWaiting "TLS between the servers, or a change of their CA, waits for members elsewhere" => "do what the message says in [the other sites](../sites/set-up.md#tls), or finish the migration";
        VolumesLarger "the size is below that of the volumes, which cannot shrink" => "set the size in the message";
        VolumesOfOtherClass "volumes have another StorageClass than the spec" => "to replace them, set `volumes.whenClassChanged: Delete`";
    }
    "Objects that the API server refuses" "The operator retries every ten seconds. Running servers are not affected. While a \
    pod or a claim is missing, the operator changes the annotation `quorate.dev/retried-at` of its StatefulSet, so that the \
    StatefulSet controller retries too and does not wait for its backoff of up to 17 minutes." {
        ObjectInvalid "an object fails validation" => "correct the field that the message names";
        QuotaExceeded "a ResourceQuota has no room" => "raise it, or lower the requests";
        PolicyRefused "an admission policy, LimitRange or pod security standard refuses an object" => "follow the rule, or have it changed";
        WebhookUnavailable "an admission webhook does not answer" => "repair it";
        VolumeClaimMissing "the StatefulSet cannot create a claim" => "run `kubectl describe statefulset`. Often a storage quota is exhausted";
        NotPermitted "the operator lacks a permission" => "upgrade its chart together with its image";
        ServiceExportMissing "the cluster lacks the Multi-Cluster Services API" => "install it, or remove `site.serviceExport`";
    }
    "Certificates" "The reasons of `CertificatesValid`. If it is False, `Degraded` has the same reason, except for `Issuing`." {
        SecretMissing "the Secret of `tls.secretName` or `site.caSecretName` does not exist" => "create it, or remove the field";
        SecretUnusable "the Secret has no usable certificate" => "put a certificate and its key into `tls.crt` and `tls.key`";
        SecretRefused "the Secret belongs to the operator or another ensemble" => "use your own";
        AuthorityMissing "the servers would trust no certificate" => "add the CA as `ca.crt`";
        AuthorityEnding "a CA of the certificate, or that of `site.caSecretName`, expires soon" => "[renew it](../security/tls.md#renewal), or replace it in all [sites](../sites/set-up.md#tls)";
        NamesMissing "the certificate lacks a server's name" => "create it with the name in the message";
        Ended "the certificate or one of its CAs has expired" => "renew it";
        NotYetValid "the certificate is not valid yet" => "renew it";
        IssuerMissing "cert-manager is not installed" => "install it, or remove `tls.issuerRef`";
        IssuerNotAllowed "the operator may not use this issuer" => "[choose one that your administrator allows](../security/rbac.md#limit-issuers-and-names)";
        HostNameNotAllowed "the operator may not request this name" => "the same";
        Issuing "the certificate is being issued" => "wait. If it persists, run `kubectl describe certificate`";
        EndsSoon "the certificate is valid for less than three days" => "find out why it has not been renewed";
        Renewed "the certificate is valid, and the operator renews it";
        Issued "the certificate is valid, and cert-manager renews it";
        Given "your certificate is valid";
    }
    "Reasons of BackupHealthy" "A failing backup does not affect the servers, so `Ready` and `Degraded` do not \
    depend on it." {
        UpToDate "the backup has the latest writes. The message names an earlier gap until that expires";
        BackupGap "in the last hour, the backup has continued after a period that cannot be restored" => "[ZkBackupGap](../runbooks/ZkBackupGap.md)";
        PruningHeld "the volumes are copies, so nothing in the backup expires" => "[say whether their original still runs](../recover/volume-snapshots.md#back-up-and-restore-with-velero)";
        BackupStarting "the pod starts, or uploads the first snapshot" => "wait";
        BackupFailed "an upload fails" => "correct what the message names, such as the URL or the credentials";
        BackupNotRunning "the pod cannot start" => "create the missing Secret or volume";
        BackupLate "the backup lacks writes that are older than five minutes" => "read the logs of both containers of the pod `NAME-backup-0`: [ZkBackupLate](../runbooks/ZkBackupLate.md)";
        BackupNotAnswering "the pod does not answer the operator" => "the same";
    }
    "Fault tolerance" "The reasons of `DisruptionSafe`, `NodeFaultTolerant`, `ZoneFaultTolerant` and `SiteFaultTolerant`. \
    `DisruptionSafe` is also False, with the reason of `Degraded`, while a server could not start again." {
        OneVoterMayLeave "one voter can stop";
        NoVoterMayLeave "a voter is away or stopping, and the quorum needs the others" => "wait before you drain a node";
        VoterOutOfSync "a voter does not follow the leader" => "wait, or repair the server in the message";
        SingleVoter "there is only one voter" => "set `voters.replicas` to 3";
        NewSpecUntried "a recreated voter would be the second one with a spec that none has tried" => "wait";
        NewSpecFails "a recreated voter would get a spec that fails" => "correct or revert the spec";
        Migrating "a migration is in progress" => "finish it";
        SpreadOverNodes "any one node may fail";
        NodeHoldsQuorum "the loss of one node would cost the quorum" => "move a voter with the commands in the message";
        NodesUnknown "a voter has no node" => "see `Degraded`";
        SpreadOverZones "any one zone may fail";
        ZoneHoldsQuorum "the loss of one zone would cost the quorum" => "move a voter with the commands in the message";
        ZonesUnknown "a voter has no node, or its node has no zone label" => "label the nodes, if they are in several zones";
        VotersElsewhere "the answer depends on the voters of other sites" => "check their placement yourself";
        NoVotes "this site has no votes";
        SpreadOverSites "any one site may fail";
        SiteHoldsQuorum "the loss of one site would cost the quorum, as is normal with a standby" => "[stretch the voters over three sites](../sites/stretch.md) if that matters";
    }
    "Conditions of a site" "The reasons of `VotesMovable`, and those of the other conditions that only a [site](../sites/set-up.md) has. A healthy \
    standby is `Ready`." {
        Movable "votes can move to and from this site";
        NotJoined "this site has not joined an ensemble" => "repair the seeds that the message names. In the first site of a new ensemble, run `kubectl quorate site bootstrap`";
        Reconfiguring "a reconfiguration is in progress" => "wait";
        Unreachable "a member cannot be reached" => "open [the address and port](../sites/set-up.md#network) in the message";
        StaticMembers "a server ignores reconfigurations" => "[enable reconfiguration](../migrate/from-machines.md#static-members) on it";
        WildcardAddress "a server line has the address `0.0.0.0`" => "[replace it](../migrate/from-machines.md#static-members) with the server's name";
        TooFewVoters "too few voters would remain" => "give votes to other members first";
        IdConflict "another member has this site's name or one of its ids" => "create the site again with another name or [other ids](../sites/set-up.md#server-ids). For observers, remove their zone from this site and add it again";
        Fenced "another site was promoted by force" => "see [ZkSiteFenced](../runbooks/ZkSiteFenced.md)";
        Yielded "another side serves without this site's promotion" => "[choose one side](../runbooks/ZkQuorumLost.md#a-site-has-yielded)";
        AwaitingSite "another site has not answered since a restart, has a later promotion that does not serve yet, or has another secret" => "do what the message says";
        SplitBrain "two sides serve clients, and can grant the same lock" => "stop the side that should not serve. Apache servers cannot be fenced";
        VolumesPromoted "a new `Standby` has the volumes of a promoted site, so no server starts" => "if this site has the current data, set the role `Voter`. Otherwise delete its claims";
        RemoteVotersUnavailable "a voter of another site is not in sync" => "repair it in its own site, or the network to it";
    }
    "States and operations" "The other reasons of `Ready`, `QuorumAvailable` and `Progressing`. They need no action unless \
    `Degraded` is True." {
        Converged "all servers serve as specified";
        AsExpected "nothing is wrong";
        QuorumHealthy "a leader has a quorum";
        NoLeader "enough voters answer, but none leads";
        VotersMissing "too few voters answer";
        VotersNotServing "a voter does not serve clients";
        VotersNotReady "a voter serves clients, but its pod is not ready";
        ObserversNotServing "an observer does not serve clients";
        Creating "the operator creates the StatefulSets and other objects";
        UpdatingObjects "the operator writes the new spec to them";
        Forming "the operator bootstraps a new ensemble, once all its voters have answered";
        Following "in a [migration](../migrate/from-statefulset.md), the new servers follow the old ones without a vote";
        Switching "votes move to the new servers";
        Switched "the new servers have all votes";
        RollingBack "votes move back to the old servers";
        Finishing "the members get the addresses of the new servers";
        Finished "the migration is complete";
        RollingOut "servers restart one at a time";
        ChangingSettings "the servers apply settings that need no restart";
        GrowingVolumes "[the volumes grow](../kubernetes/change.md#enlarge-the-volumes)";
        ReplacingVolumes "the volumes are replaced by ones of another StorageClass";
        EnablingPeerTls "[TLS between the servers](../security/tls.md#between-the-servers) is turned on or off, or gets another CA";
        ScalingUp "voters are added";
        ScalingDown "voters or observers are removed";
        ReplacingVoter "a server takes over the vote of another one";
        ChangingMembers "the members elsewhere are changed as `spec.site` says";
        WaitingForSites "the operator waits for the site lease, or for a server of another site";
        WaitingForVoters "the operator waits for a voter";
        WaitingForObservers "the operator waits for an observer";
        WaitingForLeader "the operator waits for an election";
        WaitingForWindow "restarts wait for a window of [`spec.updates`](../kubernetes/upgrade.md#restart-only-at-certain-times)";
        UpdatesPaused "`spec.updates.paused` is set";
        WaitingForTurn "the ensemble gets the operator's default image [when it is its turn](../kubernetes/upgrade.md#upgrade-a-fleet)";
        Suspended "the operator changes nothing, because `spec.suspend` is set";
        Stopped "no server runs, because `spec.stopped` is set or the namespace is being deleted";
    }
    "Steps" "`Progressing` has one of these reasons while the operator takes a step. The step's event has the same one." {
        OutdatedFollower "restarts a follower with the new spec";
        OutdatedLeader "restarts the leader, after the followers";
        OutdatedObserver "restarts an observer or the backup pod";
        OutdatedWithoutVote "restarts a server of the voters' StatefulSet that has no vote";
        OutdatedAndAbsent "restarts a server that is down";
        OutdatedAndUnready "restarts a server that stays unready";
        FallingBack "returns a voter to the previous spec after [a bad change](../kubernetes/upgrade.md#a-bad-change)";
        Restored "restarts the first voter without access to the backup that it has restored";
        Recovering "restarts a server with the members after a recovery";
        VolumePending "restarts a voter or the backup pod so that its file system can grow";
        VolumeReplaced "restarts a voter on a volume of the new StorageClass";
        GrowingVolume "raises the size of a claim";
        DeletingVolume "deletes the claim of a removed voter, or one of another StorageClass";
        RecreatingStatefulSet "recreates the StatefulSet with new claim templates. Its pods keep running";
        AddingVoter "gives a server a vote";
        RemovingVoter "removes a voter";
        ScalingOldServers "starts or stops an old server of a migration";
        MovingVote "moves a vote between an old and a new server";
        FinishingMigration "gives the members the addresses of the new servers";
        TestingReconfiguration "tests whether external servers follow a reconfiguration";
        ChangingAddress "gives a voter its advertised host, or adds or removes the client addresses in the member lines";
        PromotingMember "makes an external observer a voter";
        DemotingMember "makes an external voter an observer";
        RemovingMember "removes an external member, or a voter of a removed site";
        TransferringLeadership "moves the leadership to the preferred site";
    }
}
