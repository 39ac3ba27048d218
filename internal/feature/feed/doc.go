// Package feed serves feeds, watches, queries, lists and views.
package feed
