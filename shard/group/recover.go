package group

import (
	"errors"

	"github.com/hashicorp/raft"

	"github.com/carillon-timers/carillon/shard/disk"
)

// ViewStores calls see with the stores of a replica that is not open: those that are given, else the files in its
// directory.
func ViewStores(fsys disk.FS, dir string, given *Stores, view func(*Stores) error) error {
	c := DefaultConfig()
	c.Dir = dir
	stores, err := openStores(fsys, c, given)
	if err != nil {
		return err
	}
	return errors.Join(view(stores), stores.close())
}

// ForceSoleVoter makes a replica the only voter of its group, in a term that is above all which the group has had. What
// it lacks is lost, and if a majority of the others lives there are two groups. Raft must not run.
func (s *Stores) ForceSoleVoter(self string, term uint64) error {
	own, err := s.LogPosition()
	if err == nil {
		err = s.RaiseTerm(term)
	}
	if err != nil {
		return err
	}
	alone := raft.Configuration{Servers: []raft.Server{{
		Suffrage: raft.Voter,
		ID:       raft.ServerID(self),
		Address:  raft.ServerAddress(self),
	}}}
	return s.Log.StoreLog(&raft.Log{
		Index: own.LastIndex + 1,
		Term:  term,
		Type:  raft.LogConfiguration,
		Data:  raft.EncodeConfiguration(alone),
	})
}
