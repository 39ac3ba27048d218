package game

// The phases of a game, in order.
const (
	Waiting     = "waiting"
	Preparation = "preparation"
	RoundStart  = "round_start"
	Declaration = "declaration"
	Turn        = "turn"
	TurnResults = "turn_results"
	Scoring     = "scoring"
	GameOver    = "game_over"
)

// Legal lists, for every phase, the phases that the game can be in after one event. A phase that an
// event can leave unchanged lists itself; game_over lists nothing. It must not be modified.
var Legal = map[string][]string{
	Waiting:     {Waiting, Preparation},
	Preparation: {Preparation, RoundStart},
	RoundStart:  {Declaration},
	Declaration: {Declaration, Turn},
	Turn:        {Turn, TurnResults},
	TurnResults: {Turn, Scoring},
	Scoring:     {Preparation, GameOver},
	GameOver:    {},
}
