----------------------------- MODULE ShardsRuns -----------------------------
(***************************************************************************)
(* Every run of some shards within some bounds, in a world that keeps the  *)
(* assumptions of the manual. checks.toml has the values of the constants. *)
(***************************************************************************)
EXTENDS Shards

CONSTANTS
    FirstKeys,  \* For each of the first shards, its keys.
    Founders,   \* The hosts of their members.
    Laggards,   \* The hosts that may apply late, or skip entries by a snapshot.
    Orders      \* What an operator and the world may do, once each:
                \* <<"split", shard, key, child>>, <<"merge", target>>, <<"move", shard, from, to>>,
                \* <<"abort move", shard>>, <<"remove", shard, host>>, <<"add learner", shard, host>>,
                \* <<"lose", shard>>, <<"restore", new shard, keys>> and <<"stop", 0, hosts>>.

VARIABLES
    orders,     \* Those that are left.
    down        \* The hosts that have stopped for good.

allVars == <<vars, orders, down>>

Seats(voters) == [voters |-> voters, outgoing |-> {}, learners |-> {}]

Init ==
    /\ log = [g \in DOMAIN FirstKeys |-> <<NewShard(g, FirstKeys[g], 0, Seats(Founders))>>]
    /\ member = [h \in Hosts |-> IF h \in Founders THEN [g \in DOMAIN FirstKeys |-> NewMember(1, TRUE)] ELSE <<>>]
    /\ reports = {} /\ merged = {} /\ started = DOMAIN FirstKeys /\ pledged = <<>> /\ lost = {}
    /\ orders = Orders /\ down = {}

\* A shard of an earlier cluster, with this id and this operation.
Stranger(g, keys, change) == [NewShard(-g, keys, 9, Seats({})) EXCEPT !.version = 9, !.change = change]

Running(g) == {h \in Hosts \ down : HasData(h, g)}
HasQuorum(g) == g \in Shards \ lost /\ IsQuorum(Current(g).seats, Running(g))

\* A membership is committed by its own quorum.
CommitSeats(g, seats) == seats.voters # {} /\ IsQuorum(seats, Running(g)) /\ ChangeSeats(g, seats, FALSE)

Removing(seats, h) == [seats EXCEPT !.voters = @ \ {h}, !.learners = @ \ {h}]

-----------------------------------------------------------------------------
(* What the leader of a shard does by itself *)

\* One change exchanges the two members. Release 0.1.3 promoted the successor
\* first, and so passed through four voters.
AdvanceMove(g) ==
    LET d == Current(g)
        seats == d.seats
        from == d.change.from
        to == d.change.to
        promoted == [seats EXCEPT !.voters = @ \cup {to}, !.learners = @ \ {to}]
    IN CASE IsJoint(d) -> CommitSeats(g, [seats EXCEPT !.outgoing = {}])
         [] ~IsJoint(d) /\ d.change.isAborted ->
                IF d.change.adds /\ {from, to} \subseteq Members(d)
                THEN CommitSeats(g, Removing(seats, to)) ELSE EndMove(g)
         [] OTHER ->
                \/ from \notin Members(d) /\ EndMove(g)
                \/ to \in down /\ AbortMove(g)
                \/ /\ to \notin Members(d) /\ g \in DOMAIN member[to] /\ member[to][g].createdAt >= d.since
                   /\ CommitSeats(g, [seats EXCEPT !.learners = @ \cup {to}])
                \/ /\ to \in seats.learners /\ to \in Running(g) /\ member[to][g].version = d.version
                   /\ CommitSeats(g, IF IsOn("MoveIsOneChange")
                                     THEN [Removing(promoted, from) EXCEPT !.outgoing = seats.voters] ELSE promoted)
                \/ {from, to} \subseteq seats.voters /\ CommitSeats(g, Removing(seats, from))

\* A recovery also asks a source to thaw, by what the survivors of its target have.
Leads(g, notes) ==
    /\ HasQuorum(g)
    /\ \/ g \notin started /\ Start(g)
       \/ EndSplit(g) \/ AbortMerge(g) \/ EndAbort(g)
       \/ \E h \in Hosts : Ready(g, h)
       \/ \E note \in notes : Freeze(g, note) \/ Thaw(g, note)
       \/ Is(Current(g), "moving") /\ AdvanceMove(g)

-----------------------------------------------------------------------------
(* What a host does by itself *)

\* A snapshot may arrive late. But a member that is created again has a new
\* incarnation, and gets none that was sent before its predecessor's removal.
Snapshots(h, g) ==
    {d \in NotesAbout(g) :
        /\ d.shard = g /\ h \in Members(d)
        /\ \E other \in Running(g) \ {h} : d.version <= member[other][g].version
        /\ HasData(h, g) \/ \A later \in d.version..Len(log[g]) : h \in Members(log[g][later])}

Follows(h, g, notes) ==
    \/ Apply(h, g)
    \/ Delete(h, g)
    \/ \E note \in notes : note.shard = g /\ Join(h, note)
    \/ /\ g \in DOMAIN member[h] /\ g \notin lost
       /\ \E d \in Snapshots(h, g) : (~HasData(h, g) \/ d.version > member[h][g].version) /\ InstallSnapshot(h, d)

-----------------------------------------------------------------------------
(* The operator and the world *)

HasRestored == \E order \in Orders \ orders : order[1] = "restore"

AllNotes ==
    {note \in UNION {NotesAbout(g) : g \in Shards} :
        Assumption("NoFreezeAfterRestore", ~(note.shard \in lost /\ HasRestored /\ Is(note, "merging")))}

Ordered(order) ==
    LET g == order[2] IN
    CASE order[1] = "split" ->
            HasQuorum(g) /\ \E quorum \in SUBSET Running(g) :
                /\ IsQuorum(Current(g).seats, quorum) /\ Running(g) \ Laggards \subseteq quorum
                /\ BeginSplit(g, order[3], order[4], quorum)
      [] order[1] = "merge" ->
            HasQuorum(g) /\ \E source \in AllNotes : source.shard \in Shards /\ BeginMerge(g, source)
      [] order[1] = "move" -> HasQuorum(g) /\ order[4] \notin Members(Current(g)) /\ BeginMove(g, order[3], order[4])
      [] order[1] = "abort move" -> HasQuorum(g) /\ AbortMove(g)
      [] order[1] = "remove" ->
            HasQuorum(g) /\ ~IsJoint(Current(g)) /\ CommitSeats(g, Removing(Current(g).seats, order[3]))
      [] order[1] = "add learner" ->
            /\ HasQuorum(g) /\ ~IsJoint(Current(g)) /\ order[3] \notin Members(Current(g))
            /\ CommitSeats(g, [Current(g).seats EXCEPT !.learners = @ \cup {order[3]}])
      [] order[1] = "lose" -> g \in Shards /\ LoseQuorum({g} \cup (Shards \ started))
      \* Only the keys of the new shard matter here, so it gets no members.
      [] order[1] = "restore" -> lost # {} /\ Restore(g, order[3], 0, Seats({}))
      [] order[1] = "stop" -> UNCHANGED vars

-----------------------------------------------------------------------------

\* Hosts that are no laggards apply each entry before anything else happens.
\* The states in which each host lags would be too many.
Prompt(h, g) == h \notin Laggards \cup down /\ HasData(h, g) /\ g \notin lost /\ ENABLED Apply(h, g)
IsPromptHostBehind == \E h \in Hosts : \E g \in Shards : Prompt(h, g)

HostWorks(h, notes) ==
    /\ h \notin down /\ UNCHANGED <<orders, down>>
    /\ IF IsPromptHostBehind
       THEN LET next == CHOOSE it \in Hosts \X Shards : Prompt(it[1], it[2]) IN h = next[1] /\ Apply(h, next[2])
       ELSE \E g \in Shards : Follows(h, g, notes)

LeaderWorks(notes) == ~IsPromptHostBehind /\ UNCHANGED <<orders, down>> /\ \E g \in Shards : Leads(g, notes)

Next ==
    \/ LeaderWorks(AllNotes) \/ \E h \in Hosts : HostWorks(h, AllNotes)
    \/ UNCHANGED <<orders, down>> /\ \E h \in Laggards : \E g \in Shards : Crash(h, g)
    \/ ~IsPromptHostBehind /\ \E order \in orders :
            /\ Ordered(order) /\ orders' = orders \ {order}
            /\ down' = IF order[1] = "stop" THEN down \cup order[3] ELSE down

\* A leader repeats its current description until it has had its effect. A late
\* note may arrive, but need not.
Repeated == {Current(g) : g \in Live}

Spec ==
    /\ Init /\ [][Next]_allVars
    /\ WF_allVars(LeaderWorks(Repeated)) /\ \A h \in Hosts : WF_allVars(HostWorks(h, Repeated))

\* The source of a lost target stays frozen, and is recovered together with it.
AwaitsRecovery(g) ==
    LET IsServed(it) == \E other \in Serving : First(Current(it).keys) \in Current(other).keys
    IN IsAbandoned(g) /\ (IsServed(Current(g).change.merge.target) => IsServed(g))

EachOperationEnds == <>[](\A g \in Live : IsIdle(Current(g)) \/ AwaitsRecovery(g))
=============================================================================
