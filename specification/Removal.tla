------------------------------ MODULE Removal -------------------------------
(***************************************************************************)
(* Proof of removal. A node that has it may delete its data, so it must    *)
(* never have it while the group counts on its vote.                       *)
(***************************************************************************)
EXTENDS GroupRuns

\* The versions in the log of `s' that name this data directory.
Naming(s) ==
    {index \in 0..Len(s.log) :
        /\ VersionAt(s.log, index) = index
        /\ s.id[1] \in Members(MembershipAt(s, index)) /\ Admits(MembershipAt(s, index), s.id)}

\* The proof is a committed membership that omits the node, and that is newer
\* than every membership known to include it. It may come from any node, and
\* may have been sent long ago.
HasProof(s) ==
    \E sender \in {node[n] : n \in Nodes} :
    \E index \in 1..IF IsOn("ProofIsCommitted") THEN sender.commit ELSE Len(sender.log) :
        /\ s.id[1] \notin Members(MembershipAt(sender, index)) /\ MembershipAt(sender, index).voters # {}
        /\ Naming(s) # {}
        /\ Guard("ProofIsNewerThanAddition", \A version \in Naming(s) : version < VersionAt(sender.log, index))

RemovedNodeHasNoVote ==
    \A n \in Nodes : HasProof(node[n]) => ~(n \in Voters(LastCommitted) /\ Admits(LastCommitted, node[n].id))
=============================================================================
