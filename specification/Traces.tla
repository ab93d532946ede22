------------------------------- MODULE Traces -------------------------------
(***************************************************************************)
(* Follows runs of the code, event by event. A run is accepted if each of  *)
(* its events is a step that the specification permits. One run of TLC     *)
(* follows all runs of a file, and prints how far it has got in each.      *)
(***************************************************************************)
EXTENDS Integers, Sequences, TLC, Json

CONSTANT File

VARIABLES run, position

Runs == JsonDeserialize(File)

SetOf(list) == {list[i] : i \in DOMAIN list}

Begin == run \in DOMAIN Runs /\ position = 1

Follow(Step(_)) ==
    /\ position <= Len(Runs[run].events) /\ Step(Runs[run].events[position])
    /\ position' = position + 1 /\ run' = run

\* An event has one outcome, so TLC need not hash the state.
View == <<run, position>>

NotePosition == TLCSet(run, position)

PrintPositions == \A r \in DOMAIN Runs : PrintT(<<"reached", r, TLCGet("all")[r]>>)
=============================================================================
