package invariant

import (
	"cmp"
	"slices"
)

// topic is the reason why a claim may be a core rule. Core rules are listed in this order.
type topic uint8

const (
	topicNone      topic = iota
	topicConserved       // a total, or the contents of several lists, stays the same
	topicUnique          // no value occurs twice
	topicMatching        // one number is a multiple of another
	topicOneEvent        // only one event changes a field
	topicOnePlace        // the game's usual move changes one element
)

// corePerTopic limits the core rules of each topic.
var corePerTopic = [...]int{topicConserved: 4, topicUnique: 2, topicMatching: 3, topicOneEvent: 3, topicOnePlace: 1}

// maxCoreFields limits the fields in a core rule about one event. If an event changes nearly
// everything, the rule is long and protects little.
const maxCoreFields = 5

// rank converts the claims to rules, and orders them. The best few rules of each topic, according
// to compareStrength, are marked as core rules and come first. The others follow in their original
// order.
func rank(claims []*learned, tested support) []Rule {
	for _, c := range claims {
		// A rule that rarely applies reveals little about the game, and is more likely an accident.
		if 2*c.machines >= tested.machines && 3*c.states >= tested.states {
			c.topic = topicOf(c, claims)
		}
	}
	groups := merge(claims)
	strongest := slices.Clone(groups)
	slices.SortStableFunc(strongest, func(a, b []*learned) int { return compareStrength(a[0], b[0]) })
	rules := []Rule{}
	room := corePerTopic
	core := map[*learned]bool{}
	for _, group := range strongest {
		first := group[0]
		if room[first.topic] > 0 && (first.topic != topicOneEvent || len(group) <= maxCoreFields) {
			room[first.topic]--
			rule := ruleOf(group)
			rule.Core, core[first] = true, true
			rules = append(rules, rule)
		}
	}
	for _, group := range groups {
		if !core[group[0]] {
			rules = append(rules, ruleOf(group))
		}
	}
	return rules
}

// compareStrength orders claims so that the best choices for core rules come first. It compares
// their topics, then how many fields they relate, and then how many tested states they applied to.
func compareStrength(a, b *learned) int {
	evidence := cmp.Compare(b.states, a.states)
	if a.topic == topicOneEvent {
		// The claim applies where its event is absent. Prefer frequent events to a game's setup.
		evidence = -evidence
	}
	return cmp.Or(cmp.Compare(a.topic, b.topic), len(b.terms)-len(a.terms), evidence)
}

// topicOf returns the topic of c, which is one of claims, or topicNone if c cannot be a core rule.
// The result depends on the claim's form, and never on the names of fields or events.
func topicOf(c *learned, claims known) topic {
	switch c.form {
	case formSum, formKept:
		return topicConserved
	case formCount:
		// If no value occurs twice, that shorter rule is better than a count of every card.
		unique := claims.has(formDistinct, func(d *learned) bool { return subset(c.terms, d.terms) })
		if len(c.terms) > 1 && c.span.exact() && !unique {
			return topicConserved
		}
	case formDistinct:
		return topicUnique
	case formEqual:
		if c.proportional() {
			return topicMatching
		}
	case formChanged:
		if c.span != zero {
			return topicOnePlace
		}
		if c.when.axis == withEvent && len(c.when.names) == 1 {
			return topicOneEvent
		}
	}
	return topicNone
}
