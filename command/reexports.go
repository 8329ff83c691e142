package command

import (
	"github.com/holdfast-db/holdfast/command/keyrecord"
	"github.com/holdfast-db/holdfast/command/siterules"
)

// Package siterules documents these types, which package client exposes.
type (
	SitePolicy       = siterules.SitePolicy
	SitePolicies     = siterules.SitePolicies
	SitePolicyChange = siterules.SitePolicyChange
	SitePolicyPlan   = siterules.SitePolicyPlan
	NarrowerSite     = siterules.NarrowerSite
	WiderSite        = siterules.WiderSite
	Labels           = siterules.Labels
	SiteLabels       = siterules.SiteLabels
	LabelChange      = siterules.LabelChange
	LabeledSite      = siterules.LabeledSite
)

// SitePlaceholder stands for the name of a site in a key or a prefix.
const SitePlaceholder = siterules.SitePlaceholder

// Package keyrecord documents these types.
type (
	Record     = keyrecord.Record
	Content    = keyrecord.Content
	Attributes = keyrecord.Attributes
	Position   = keyrecord.Position
	Change     = keyrecord.Change
	Subset     = keyrecord.Subset
	Versions   = keyrecord.Versions
	Range      = keyrecord.Range
)

// Package keyrecord documents these constants.
const (
	AttrValue       = keyrecord.AttrValue
	AttrFlags       = keyrecord.AttrFlags
	AttrTTL         = keyrecord.AttrTTL
	AttrSession     = keyrecord.AttrSession
	AttrLifetime    = keyrecord.AttrLifetime
	MaxKey          = keyrecord.MaxKey
	MaxSettingName  = keyrecord.MaxSettingName
	SemaphoreSuffix = keyrecord.SemaphoreSuffix
)

// ValidateSiteSelector calls [siterules.ValidateSiteSelector], which describes selectors.
func ValidateSiteSelector(selector string) error { return siterules.ValidateSiteSelector(selector) }
