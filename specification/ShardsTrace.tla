---------------------------- MODULE ShardsTrace -----------------------------
(***************************************************************************)
(* Each record that a host stores or removes as a step of Shards. The      *)
(* first host that stores a description shows that it is committed.        *)
(***************************************************************************)
EXTENDS Shards, Traces

Init ==
    /\ Begin /\ log = <<>> /\ member = [h \in Hosts |-> <<>>]
    /\ reports = {} /\ merged = {} /\ started = {} /\ pledged = <<>> /\ lost = {}

KeysOf(d) == d.first..d.last

\* A description does not tell the two sets of a joint membership apart.
SeatsOf(d) ==
    [voters |-> SetOf(d.voters), outgoing |-> IF d.isJoint THEN SetOf(d.voters) ELSE {}, learners |-> SetOf(d.learners)]

Shows(d, seen) ==
    /\ d.keys = KeysOf(seen) /\ d.seats = SeatsOf(seen) /\ d.change.kind = seen.change.kind
    /\ \A field \in DOMAIN seen.change :
            d.change[field] = IF field = "awaited" THEN SetOf(seen.change[field]) ELSE seen.change[field]

\* Some step of the shard leads to this description.
Committed(g, seen, replacesDisk) ==
    LET change == seen.change
        before == Current(g).change
        NotesOfTarget(it) == IF it.merge.target \in Shards THEN NotesAbout(it.merge.target) ELSE {}
    IN /\ \/ ChangeSeats(g, SeatsOf(seen), replacesDisk)
          \/ change.kind = "splitting" /\ BeginSplit(g, seen.last + 1, change.child, {})
          \/ change.kind = "merging" /\ BeginMerge(g, log[change.merge.source][change.merge.sourceVersion])
          \/ change.kind = "frozen" /\ \E note \in NotesOfTarget(change) : Freeze(g, note)
          \/ before.kind = "frozen" /\ \E note \in NotesOfTarget(before) : Thaw(g, note)
          \/ change.kind = "moving" /\ BeginMove(g, change.from, change.to)
          \/ \E h \in Hosts : Ready(g, h)
          \/ EndSplit(g) \/ AbortMerge(g) \/ EndAbort(g) \/ AbortMove(g) \/ EndMove(g)
       /\ Shows(log'[g][Len(log'[g])], seen) = TRUE

Step(e) ==
    LET g == e.shard
        h == e.host
    IN /\ CASE e.is = "commit" -> Committed(g, e.description, e.replacesDisk)
            [] e.is = "apply" -> Apply(h, g) /\ member'[h][g].version = e.version
            [] e.is = "start" -> Start(g)
            [] e.is = "join" -> Join(h, log[g][e.version])
            [] e.is = "install" -> InstallSnapshot(h, log[g][e.version])
            [] e.is = "delete" -> Delete(h, g)
            [] e.is = "destroy" -> Destroy(h, {g})
            [] e.is = "lose quorum" -> LoseQuorum({g})
            [] e.is = "restore" -> Restore(g, KeysOf(e.description), 0, SeatsOf(e.description))
            [] e.is = "found" -> Found(h, g)
       /\ (KeyHasOneOwner /\ HostHasEachKeyOnce)' = TRUE

Next == Follow(Step)
=============================================================================
