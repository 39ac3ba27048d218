// Package config validates options, fills in their defaults, and reads them from settings.
package config
