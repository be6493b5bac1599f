// ---------------------------------------------------------------------------------------------------------------------
// apply
//
// Carries out an accepted proposal, action by action. An error undoes all of it, and the proposal has failed.
// ---------------------------------------------------------------------------------------------------------------------

export function apply(proposal, proposalId) {
  const { actions } = JSON.parse(proposal);
  const othersEnd = !actions.every(leavesOthersOpen);
  rememberConsortium();
  for (const action of actions) {
    const definition = ACTIONS.get(action.name);
    check(definition !== undefined, `${action.name}: no such action`);
    definition.apply(action.args, proposalId, actions);
  }
  if (othersEnd) {
    forEachOpenProposal(dropUnless(proposalId));
  }
}

// Other open proposals end with a proposal that changes the ground on which they were made and voted on: the rules, or
// a join policy that becomes wider. One that leaves the policy as wide as it was, or makes it narrower, ends nothing.
// The actions say when that is, by the records as they are before the proposal.
function leavesOthersOpen(action) {
  const keepsGround = factOf(action, "endsOthersUnless") ?? always;
  return keepsGround(action.args);
}

// Ends each open proposal that it visits, except for the one that is carried out.
function dropUnless(proposalId) {
  return (id, proposal) => {
    if (id !== proposalId) {
      writeRecord("proposals_info", id, { ...proposal, state: "Dropped" });
    }
  };
}
