package format

// HeadPartLen is the length of the engine's fields at the start of a head's payload.
const HeadPartLen = 44
