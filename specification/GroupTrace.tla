----------------------------- MODULE GroupTrace -----------------------------
(***************************************************************************)
(* Each event of a core as a step of Group. The script that makes the      *)
(* events divides a step of the code into its parts, and judges nothing.   *)
(***************************************************************************)
EXTENDS Group, Traces

MembershipOf(m) ==
    [NoMembership EXCEPT !.voters = SetOf(m.voters), !.outgoing = SetOf(m.outgoing),
                         !.pins = [n \in {p[1] : p \in SetOf(m.pins)} |-> (CHOOSE p \in SetOf(m.pins) : p[1] = n)[2]]]

Founders == MembershipOf(Runs[run].founders)

Init == Begin /\ InitWith(Founders, SetOf(Runs[run].witnesses), 1)

Holds(condition) == condition = TRUE /\ UNCHANGED vars

\* For a step that the code may or may not have taken. A later event shows which.
Try(mayTake, step) == IF mayTake THEN step ELSE UNCHANGED vars

\* The disk has a state that the node has had.
Synced(e) ==
    LET s == node[e.node]
        IsIt(d) == d.term = e.term /\ d.vote = e.vote /\ Last(d.log) = e.last
        counts == {count \in DOMAIN s.unsynced : IsIt(s.unsynced[count])}
    IN IF counts = {} THEN Holds(IsIt(s.disk)) ELSE Sync(e.node, CHOOSE c \in counts : \A other \in counts : c >= other)

\* A scenario writes a term and a vote to the disk of a stopped node.
Staged(e) ==
    /\ node' = [node EXCEPT ![e.node].disk.term = e.term, ![e.node].disk.vote = e.vote]
    /\ UNCHANGED <<leaders, released, reads, committed, lost>>

\* Whether the sender may send this message now.
MaySend(s, e) ==
    /\ e.term = s.term
    /\ CASE e.type = "request_vote" -> MayRequestVotes(s) /\ e.last = Last(s.log)
         [] e.type = "vote" -> s.vote[1] = e.to /\ MaySendVote(s)
         [] e.type = "append_entries" ->
                /\ s.role = "leader" /\ e.commit <= s.commit
                /\ \A id \in SetOf(e.entries) : Has(s.log, id[1], id[2])
         [] e.type = "append_matched" -> s.disk.term = s.term /\ e.index <= DurablyMatched(s)
         [] e.type \in {"request_vote_response", "append_rejected"} -> s.disk.term = s.term
         [] e.type = "install_snapshot" ->
                /\ s.role = "leader" /\ e.last[2] <= s.commit /\ Has(s.log, e.last[1], e.last[2])
                /\ e.membership = VersionAt(s.log, e.last[2]) /\ (s.isWitness => node[e.to].isWitness)
         [] OTHER -> TRUE

MayCommit(s, e) ==
    /\ e.index \in s.commit + 1..Len(s.log) /\ s.log[e.index].term = s.term
    /\ HasQuorum(s, Holders(s, e.index) \cap SetOf(e.holders))

\* The sets in an event have the peers whose responses have arrived.
Step(e) ==
    LET n == e.node
        s == node[n]
    IN CASE e.is = "state" ->
                Holds(/\ s.term = e.term /\ s.vote[1] = e.vote /\ Last(s.log) = e.last /\ s.commit = e.commit
                      /\ VersionAt(s.log, Len(s.log)) = e.membership)
         [] e.is = "send" -> MaySend(s, e) = TRUE /\ Try(e.isResponse /\ reads # <<>>, Respond(n))
         [] e.is = "receive entries" -> ReceiveEntries(n, e.leader, e.prev, e.last, e.commit)
         [] e.is = "sync" -> Synced(e)
         [] e.is = "step down" -> StepDown(n, e.term)
         [] e.is = "consider pre-vote" ->
                Try(e.isGranted \/ WouldVote(n, e.term, e.last), GrantPreVote(n, e.candidate, e.term, e.last))
         [] e.is = "campaign" ->
                /\ e.term = s.term + 1 /\ Campaign(n, e.term, e.needsEveryFounder)
                /\ (e.needsPreVotes => HasQuorum(s, (PreVoters(s, e.term) \cap SetOf(e.preVoters)) \cup {s.id})) = TRUE
         [] e.is = "vote" ->
                Try(~e.isRepeated \/ MayVote(n, e.candidate, e.term, e.last), Vote(n, e.candidate, e.term, e.last))
         [] e.is = "win" ->
                Win(n, s.votes \cap SetOf(e.voters), e.needsEveryFounder,
                    IF e.pinned = <<>> THEN <<>> ELSE MembershipOf(e.pinned[1]).pins)
         [] e.is = "propose" -> Propose(n)
         [] e.is = "change membership" -> ChangeMembership(n, MembershipOf(e.membership))
         [] e.is = "commit" ->
                Try(IF e.isCertain THEN e.index # s.commit ELSE MayCommit(s, e),
                    Commit(n, e.index, Holders(s, e.index) \cap SetOf(e.holders)))
         [] e.is = "receive snapshot" -> ReceiveSnapshot(n, e.leader, e.last)
         [] e.is = "release" -> Try(e.position > released, Release(n, e.position, TRUE))
         [] e.is = "drop entries" -> DropEntries(n, e.base)
         [] e.is = "restart" -> Restart(n)
         [] e.is = "recall" -> Recall(n, e.commit)
         [] e.is = "lose disk" -> LoseDisk(n, e.incarnation, IF e.bootstraps THEN Founders ELSE NoMembership)
         [] e.is = "stage" -> Staged(e)
         [] e.is = "begin read" -> BeginRead(e.read)
         [] e.is = "confirm reads" -> ConfirmReads(n)
         [] e.is = "serve read" -> Holds(MayServe(e.read, e.index) /\ ReadsAreLinearizable)
         [] e.is = "end read" -> EndRead(e.read)
         [] e.is = "properties" ->
                Holds(/\ OneLeaderInATerm /\ LeadersHaveCommittedEntries
                      /\ NodesCommitTheSameEntries /\ CommittedEntriesAreStored)

Next == Follow(Step)
=============================================================================
