------------------------------- MODULE Guards -------------------------------
(***************************************************************************)
(* A guard is a rule that the design follows. An assumption is a rule that *)
(* the world must follow. Each has a name by which a check switches it     *)
(* off, to show that a property then fails.                                *)
(***************************************************************************)
CONSTANT SwitchedOff

Guard(name, condition) == IF name \in SwitchedOff THEN TRUE ELSE condition

Assumption(name, condition) == Guard(name, condition)

\* For a guard that chooses between two things to do.
IsOn(name) == name \notin SwitchedOff
=============================================================================
