package namerules

// SidecarGroupSuffix follows the name of a replicated object in the name of the group that its sidecars form.
// They take turns at joining under a lock that has the group's name.
const SidecarGroupSuffix = ".members"
