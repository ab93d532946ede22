------------------------------- MODULE Shards -------------------------------
(***************************************************************************)
(* Shards: what their logs and their hosts may do, and what must then      *)
(* hold. ShardsRuns takes these steps in every order, and ShardsTrace in   *)
(* the order in which the code has taken them.                             *)
(*                                                                         *)
(* Group shows that a group has one committed log. So a shard is just the  *)
(* sequence of its committed descriptions here, and a member is a position *)
(* in that sequence. Writes are left out: a copy that has applied a split  *)
(* or a freeze has all writes before it.                                   *)
(*                                                                         *)
(* Hosts tell each other descriptions in notes. A step may rest on any     *)
(* description that was ever committed, which covers lost and late notes,  *)
(* and proposals that commit late. A host syncs each description before    *)
(* anything depends on it, so a crash between two steps changes nothing.   *)
(***************************************************************************)
EXTENDS Integers, Sequences, FiniteSets, TLC, Guards

CONSTANTS
    Hosts,
    Earlier     \* The descriptions that hosts of an earlier cluster send.

VARIABLES
    log,        \* For each shard, its committed descriptions.
    member,     \* For each host and each of its shards, the member.
    reports,    \* The <<host, merge>> for which a host has proposed Ready.
    merged,     \* The sources whose merges are committed.
    started,    \* The shards that have committed an entry of their own.
    pledged,    \* For each child, the hosts whose logs have its split.
    lost        \* The shards that have lost their quorum for good.

vars == <<log, member, reports, merged, started, pledged, lost>>

Max(a, b) == IF a >= b THEN a ELSE b
First(keys) == CHOOSE k \in keys : \A other \in keys : k <= other
Precedes(left, right) == First(right) - 1 \in left /\ left \cap right = {}
Except(f, gone) == [x \in DOMAIN f \ gone |-> f[x]]

-----------------------------------------------------------------------------
(* Descriptions *)

\* A shard's number stands for its history. An earlier cluster has had the
\* same group ids: its shard with the id of g has the number -g.
Shards == DOMAIN log
Current(g) == log[g][Len(log[g])]

Idle == [kind |-> "idle"]

\* `since' is the version that has begun the last operation.
NewShard(g, keys, epoch, seats) ==
    [shard |-> g, version |-> 1, since |-> 1, keys |-> keys, epoch |-> epoch, seats |-> seats, change |-> Idle]

\* `seats' is the membership. `outgoing' is empty unless that is joint.
Voters(d) == d.seats.voters \cup d.seats.outgoing
Members(d) == Voters(d) \cup d.seats.learners
IsJoint(d) == d.seats.outgoing # {}
Is(d, kind) == d.change.kind = kind
IsIdle(d) == Is(d, "idle") /\ ~IsJoint(d)
IsIn(d, kind, merge) == Is(d, kind) /\ d.change.merge = merge

IsQuorum(seats, hosts) ==
    \A voters \in {seats.voters, seats.outgoing} \ {{}} : 2 * Cardinality(hosts \cap voters) > Cardinality(voters)

\* Ids and versions repeat in other clusters.
NotesAbout(g) ==
    {log[g][i] : i \in DOMAIN log[g]} \cup
    {d \in Earlier : d.shard = -g /\ ~IsOn("NoteCountsOnlyForItsHistory")}

\* The next entry of the shard's log changes its description.
LogWith(g, d) == [log EXCEPT ![g] = Append(@, [d EXCEPT !.version = Len(log[g]) + 1])]
Begun(d, change) == [d EXCEPT !.change = change, !.since = d.version + 1]

Commit(g, d) ==
    /\ g \notin lost /\ log' = LogWith(g, d) /\ started' = started \cup {g}
    /\ UNCHANGED <<member, reports, merged, pledged, lost>>

End(g) == Commit(g, [Current(g) EXCEPT !.change = Idle])

-----------------------------------------------------------------------------
(* Split *)

\* Until the child has committed an entry, only `quorum' has its data.
BeginSplit(g, at, child, quorum) ==
    LET d == Current(g)
        left == {k \in d.keys : k < at}
        parent == [Begun(d, [kind |-> "splitting", child |-> child]) EXCEPT !.keys = left, !.epoch = @ + 1]
    IN /\ g \notin lost /\ IsIdle(d) /\ at \in d.keys /\ left # {} /\ child \notin Shards
       /\ log' = (child :> <<NewShard(child, d.keys \ left, d.epoch + 1, d.seats)>>) @@ LogWith(g, parent)
       /\ pledged' = (child :> quorum) @@ pledged
       /\ started' = started \cup {g}
       /\ UNCHANGED <<member, reports, merged, lost>>

Start(g) ==
    /\ g \notin lost /\ started' = started \cup {g}
    /\ UNCHANGED <<log, member, reports, merged, pledged, lost>>

\* A recovery ends the operations in which a shard waits for a lost one.
EndSplit(g) ==
    /\ Is(Current(g), "splitting")
    /\ Guard("SplitEndsAfterChildCommits", Current(g).change.child \in started \cup lost)
    /\ End(g)

-----------------------------------------------------------------------------
(* Merge: the target takes the keys of the next shard, the source *)

\* `source' is the description that the caller has seen.
BeginMerge(g, source) ==
    LET d == Current(g)
        merge == [target |-> g, attempt |-> d.version + 1, source |-> source.shard, sourceVersion |-> source.version]
    IN /\ IsIdle(d) /\ IsIdle(source) /\ Precedes(d.keys, source.keys) /\ d.seats = source.seats
       /\ Commit(g, Begun(d, [kind |-> "merging", merge |-> merge, awaited |-> Members(d),
                              keys |-> d.keys \cup source.keys, epoch |-> Max(d.epoch, source.epoch) + 1]))

\* The source refuses requests from now on. `note' describes its target.
Freeze(g, note) ==
    LET d == Current(g) IN
    /\ Is(note, "merging") /\ note.change.merge.source \in {g, -g} /\ Is(d, "idle")
    /\ Guard("FreezeNamesTheVersion", d.version = note.change.merge.sourceVersion)
    /\ Commit(g, Begun(d, [kind |-> "frozen", merge |-> note.change.merge]))

\* The last report is the merge.
Ready(g, h) ==
    LET d == Current(g) IN
    /\ g \notin lost /\ Is(d, "merging") /\ h \in d.change.awaited
    /\ Guard("ReadyNeedsFrozenSource", <<h, d.change.merge>> \in reports)
    /\ LET awaited == d.change.awaited \ {h} IN
       IF Guard("MergeWaitsForEveryMember", awaited = {})
       THEN /\ log' = LogWith(g, [d EXCEPT !.change = Idle, !.keys = d.change.keys, !.epoch = d.change.epoch])
            /\ merged' = merged \cup {d.change.merge.source}
            /\ UNCHANGED <<member, reports, started, pledged, lost>>
       ELSE Commit(g, [d EXCEPT !.change.awaited = awaited])

Aborted(d) == [d EXCEPT !.change = [kind |-> "aborting", merge |-> d.change.merge]]

AbortMerge(g) == Is(Current(g), "merging") /\ Commit(g, Aborted(Current(g)))

\* The thaw of a source that is not frozen raises its version, so that a late
\* Freeze has no effect. A recovery does that for a target that is lost.
Thaw(g, note) ==
    LET d == Current(g)
        merge == note.change.merge
    IN /\ (Is(note, "aborting") \/ Is(note, "merging")) /\ merge.source \in {g, -g}
       /\ \/ IsIn(d, "frozen", merge) /\ Guard("OnlyTargetDecides", Is(note, "aborting"))
          \/ /\ IsOn("ThawPreventsLateFreeze") /\ d.version = merge.sourceVersion
             /\ Is(note, "aborting") \/ note.shard \in lost
       /\ End(g)

\* Whether the source is not frozen for this merge, and never will be.
HasDeclined(source, merge) == source.version > merge.sourceVersion /\ ~IsIn(source, "frozen", merge)

EndAbort(g) ==
    LET d == Current(g)
        merge == d.change.merge
    IN /\ Is(d, "aborting")
       /\ Guard("AbortEndsAfterThaw",
                merge.source \in lost \/ \E note \in NotesAbout(merge.source) : HasDeclined(note, merge))
       /\ End(g)

-----------------------------------------------------------------------------
(* Memberships and moves *)

\* A new member lacks the source, and so does a member on a new disk.
ChangeSeats(g, seats, replacesDisk) ==
    LET d == [Current(g) EXCEPT !.seats = seats] IN
    IF Is(d, "merging") /\ (seats # Current(g).seats \/ replacesDisk) /\ IsOn("OtherMembersAbortMerge")
    THEN Commit(g, Aborted(d)) ELSE Commit(g, d)

BeginMove(g, from, to) ==
    LET d == Current(g) IN
    /\ IsIdle(d) /\ from \in Members(d) /\ from # to
    /\ Commit(g, Begun(d, [kind |-> "moving", from |-> from, to |-> to,
                           adds |-> to \notin Members(d), isAborted |-> FALSE]))

AbortMove(g) == Is(Current(g), "moving") /\ Commit(g, [Current(g) EXCEPT !.change.isAborted = TRUE])

\* A move to a host that votes already ends without a change.
EndMove(g) ==
    LET d == Current(g)
        move == d.change
    IN /\ Is(d, "moving") /\ ~IsJoint(d)
       /\ \/ move.isAborted
          \/ move.from \notin Members(d) /\ move.to \in Members(d)
          \/ {move.from, move.to} \subseteq Voters(d)
       /\ End(g)

-----------------------------------------------------------------------------
(* The members on a host *)

\* A member without data waits for a snapshot, and has its description from a note.
NewMember(version, hasData) == [version |-> version, createdAt |-> version, hasData |-> hasData]

Applied(members, g) == log[g][members[g].version]
HasData(h, g) == g \in DOMAIN member[h] /\ member[h][g].hasData
Claim(members, g) == IF members[g].hasData THEN Applied(members, g).keys ELSE {First(Applied(members, g).keys)}
Claimants(h, keys) == {g \in DOMAIN member[h] : Claim(member[h], g) \cap keys # {}}

\* The frozen source that the member of g would take, as a set of at most one.
SourceOf(members, g) ==
    LET d == Applied(members, g) IN
    IF ~Is(d, "merging") THEN {}
    ELSE {s \in DOMAIN members \cap {d.change.merge.source} :
            members[s].hasData /\ IsIn(Applied(members, s), "frozen", d.change.merge)}

\* One synced write changes the members, which then report a frozen source.
Store(h, members) ==
    /\ member' = [member EXCEPT ![h] = members]
    /\ reports' = reports \cup {<<h, Applied(members, g).change.merge>> :
                                g \in {t \in DOMAIN members : members[t].hasData /\ SourceOf(members, t) # {}}}
    /\ UNCHANGED <<log, merged, started, pledged, lost>>

IsMerge(g, version) == Cardinality(log[g][version].keys) > Cardinality(log[g][version - 1].keys)

\* A split and a merge change two members at once.
Apply(h, g) ==
    /\ HasData(h, g) /\ member[h][g].version < Len(log[g])
    /\ LET version == member[h][g].version + 1
           d == log[g][version]
           members == [member[h] EXCEPT ![g].version = version]
       IN CASE Is(d, "splitting") /\ d.since = version -> Store(h, (d.change.child :> NewMember(1, TRUE)) @@ members)
            [] IsMerge(g, version) -> SourceOf(member[h], g) # {} /\ Store(h, Except(members, SourceOf(member[h], g)))
            [] OTHER -> Store(h, members)

\* With the guard off, a crash takes back the last description of a member.
Crash(h, g) ==
    /\ ~IsOn("DescriptionIsSyncedFirst") /\ HasData(h, g) /\ Is(Applied(member[h], g), "frozen")
    /\ Store(h, [member[h] EXCEPT ![g].version = @ - 1])

IsDestination(h, d) == Is(d, "moving") /\ d.change.to = h

Join(h, note) ==
    /\ note.shard \notin DOMAIN member[h] /\ (h \in Members(note) \/ IsDestination(h, note))
    /\ Guard("EmptyMemberNeedsItsFirstKey", Claimants(h, {First(note.keys)}) = {})
    /\ Store(h, (note.shard :> NewMember(note.version, FALSE)) @@ member[h])

\* Whether the child in this description may still need the data of h.
OwesSplit(h, d) ==
    Is(d, "splitting") /\ h \in pledged[d.change.child] /\ HasData(h, d.shard) /\ member[h][d.shard].version < d.since

\* `d' is the description in the snapshot. It may replace a frozen source.
InstallSnapshot(h, d) ==
    LET g == d.shard
        replaced == Claimants(h, d.keys) \ {g}
    IN /\ g \in DOMAIN member[h] /\ d.version >= member[h][g].version
       /\ Guard("SnapshotDoesNotSkipSplit", ~OwesSplit(h, d))
       /\ Guard("SnapshotWaitsForRoom", replaced \subseteq SourceOf(member[h], g) \cap merged)
       /\ Store(h, Except([member[h] EXCEPT ![g].version = d.version, ![g].hasData = TRUE],
                          replaced \cap SourceOf(member[h], g)))

-----------------------------------------------------------------------------
(* Deletion *)

ProvesRemoval(h, g, note) ==
    /\ h \notin Members(note)
    /\ ~(IsDestination(h, note) /\ member[h][g].createdAt >= note.since)
    /\ Guard("RemovalIsNotOlderThanMember", note.version >= member[h][g].version)
    /\ Guard("RemovedMemberAppliesSplitFirst", ~OwesSplit(h, note))

\* Release 0.1.3 took a higher epoch at a shard's first key for a proof.
LooksMergedAway(h, g) ==
    \E d \in Earlier \cup {Current(other) : other \in Shards \ {g}} :
        d.epoch > Applied(member[h], g).epoch /\ First(Applied(member[h], g).keys) \in d.keys

Delete(h, g) ==
    /\ g \in DOMAIN member[h]
    /\ \/ g \in merged
       \/ \E note \in NotesAbout(g) : ProvesRemoval(h, g, note)
       \/ ~IsOn("DeletionNeedsProof") /\ LooksMergedAway(h, g)
    /\ Guard("FrozenSourceStaysForItsTarget", \A t \in DOMAIN member[h] : g \notin SourceOf(member[h], t))
    /\ Store(h, Except(member[h], {g}))

\* An operator destroys these members, or their disk is lost.
Destroy(h, shards) == Store(h, Except(member[h], shards))

-----------------------------------------------------------------------------
(* Recovery *)

LoseQuorum(shards) ==
    /\ lost' = lost \cup shards
    /\ UNCHANGED <<log, member, reports, merged, started, pledged>>

Live == Shards \ (lost \cup merged)
Serving == {g \in Shards \ lost : ~Is(Current(g), "frozen")}

\* A frozen source serves nothing, and only a live target could thaw it.
IsAbandoned(g) == Is(Current(g), "frozen") /\ Current(g).change.merge.target \in lost

\* A new shard takes these keys, with data from a backup or from survivors.
\* The first shard of a cluster begins in the same way. A frozen source must
\* have lost its quorum too, since a late abort of its target would thaw it.
Restore(g, keys, epoch, seats) ==
    /\ g \notin Shards
    /\ Guard("RestoreRefusesOwnedKeys", \A other \in Live : IsAbandoned(other) \/ Current(other).keys \cap keys = {})
    /\ Guard("RestoreRefusesFrozenSource", \A other \in Live : IsAbandoned(other) => Current(other).keys \cap keys = {})
    /\ Guard("RestoreSettlesMergeFirst",
             \A other \in Live : Is(Current(other), "merging") => Current(other).change.keys \cap keys = {})
    /\ Guard("RestoreCoversBothSidesOfMerge",
             \A source \in {Current(it) : it \in {other \in Live : IsAbandoned(other)}} :
                First(Current(source.change.merge.target).keys) \in keys => source.keys \subseteq keys)
    /\ log' = (g :> <<NewShard(g, keys, epoch, seats)>>) @@ log
    /\ UNCHANGED <<member, reports, merged, started, pledged, lost>>

Found(h, g) ==
    /\ g \notin DOMAIN member[h] /\ h \in Members(log[g][1]) /\ Claimants(h, log[g][1].keys) = {}
    /\ Store(h, (g :> NewMember(1, TRUE)) @@ member[h])

-----------------------------------------------------------------------------
(* The properties *)

KeyHasOneOwner == \A a, b \in Serving : a # b => Current(a).keys \cap Current(b).keys = {}

HostHasEachKeyOnce ==
    \A h \in Hosts : \A a, b \in DOMAIN member[h] : a # b => Claim(member[h], a) \cap Claim(member[h], b) = {}

\* No write is lost: a quorum of each shard has its data, or can get it from
\* the log of its parent, ...
Copies(g) ==
    {h \in Hosts : HasData(h, g) \/ \E parent \in DOMAIN member[h] :
        \E d \in {log[parent][i] : i \in DOMAIN log[parent]} : OwesSplit(h, d) /\ d.change.child = g}

QuorumHasTheData == \A g \in Live : IsQuorum(Current(g).seats, Copies(g))

\* ... and a merge takes the source as it was when it froze.
MergeFindsItsSource ==
    \A h \in Hosts : \A g \in DOMAIN member[h] :
        LET version == member[h][g].version + 1 IN
        HasData(h, g) /\ version <= Len(log[g]) /\ IsMerge(g, version) /\ h \in Members(log[g][version])
            => SourceOf(member[h], g) # {}

\* Nothing else would ever thaw it.
FrozenSourceHasItsTarget ==
    \A g \in Live : Is(Current(g), "frozen") =>
        LET merge == Current(g).change.merge IN
        IsAbandoned(g) \/ \E kind \in {"merging", "aborting"} : IsIn(Current(merge.target), kind, merge)

\* An operator may destroy the members of a lost shard.
OnlySupersededCopiesAreDeleted ==
    [][\A h \in Hosts : \A g \in Live :
        HasData(h, g) /\ ~(g \in DOMAIN member'[h]) => h \notin Voters(Current(g))]_vars
=============================================================================
