// SPDX-License-Identifier: Apache-2.0

// Package keymanager is an external KeyManager plugin that a test can make hang. It keeps P-256 keys in files.
package keymanager

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spiffe/spire-plugin-sdk/pluginmain"
	api "github.com/spiffe/spire-plugin-sdk/proto/spire/plugin/server/keymanager/v1"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

type plugin struct {
	api.UnimplementedKeyManagerServer
	dir, hangFile string
}

// Serve runs the plugin with its keys in dir. While hangFile exists, the plugin neither signs nor generates keys.
func Serve(dir, hangFile string) {
	pluginmain.Serve(api.KeyManagerPluginServer(&plugin{dir: dir, hangFile: hangFile}))
}

// hang waits while the file exists, and appends a byte to it so that the test can count the calls.
func (p *plugin) hang(ctx context.Context) error {
	file, err := os.OpenFile(p.hangFile, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return nil
	}
	file.WriteString(".")
	file.Close()
	for ; err == nil && ctx.Err() == nil; _, err = os.Stat(p.hangFile) {
		time.Sleep(100 * time.Millisecond)
	}
	return ctx.Err()
}

const suffix = ".key"

func (p *plugin) load(id string) (*ecdsa.PrivateKey, *api.PublicKey, error) {
	der, err := os.ReadFile(filepath.Join(p.dir, id+suffix))
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil, status.Errorf(codes.NotFound, "no key %q", id)
	}
	if err != nil {
		return nil, nil, err
	}
	key, err := x509.ParseECPrivateKey(der)
	if err != nil {
		return nil, nil, err
	}
	pkix, err := x509.MarshalPKIXPublicKey(key.Public())
	fingerprint := fmt.Sprintf("%x", sha256.Sum256(pkix))
	return key, &api.PublicKey{Id: id, Type: api.KeyType_EC_P256, PkixData: pkix, Fingerprint: fingerprint}, err
}

func (p *plugin) GenerateKey(ctx context.Context, in *api.GenerateKeyRequest) (*api.GenerateKeyResponse, error) {
	if err := p.hang(ctx); err != nil {
		return nil, err
	}
	if in.KeyType != api.KeyType_EC_P256 {
		return nil, status.Errorf(codes.InvalidArgument, "unsupported key type %v", in.KeyType)
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	der, err := x509.MarshalECPrivateKey(key)
	if err != nil {
		return nil, err
	}
	path := filepath.Join(p.dir, in.KeyId+suffix)
	if err := errors.Join(os.WriteFile(path+".new", der, 0o600), os.Rename(path+".new", path)); err != nil {
		return nil, err
	}
	_, public, err := p.load(in.KeyId)
	return &api.GenerateKeyResponse{PublicKey: public}, err
}

func (p *plugin) GetPublicKey(_ context.Context, in *api.GetPublicKeyRequest) (*api.GetPublicKeyResponse, error) {
	_, public, err := p.load(in.KeyId)
	return &api.GetPublicKeyResponse{PublicKey: public}, err
}

func (p *plugin) GetPublicKeys(context.Context, *api.GetPublicKeysRequest) (*api.GetPublicKeysResponse, error) {
	files, err := os.ReadDir(p.dir)
	if err != nil {
		return nil, err
	}
	out := &api.GetPublicKeysResponse{}
	for _, file := range files {
		if id, isKey := strings.CutSuffix(file.Name(), suffix); isKey {
			_, public, err := p.load(id)
			if err != nil {
				return nil, err
			}
			out.PublicKeys = append(out.PublicKeys, public)
		}
	}
	return out, nil
}

func (p *plugin) SignData(ctx context.Context, in *api.SignDataRequest) (*api.SignDataResponse, error) {
	if err := p.hang(ctx); err != nil {
		return nil, err
	}
	key, public, err := p.load(in.KeyId)
	if err != nil {
		return nil, err
	}
	signature, err := ecdsa.SignASN1(rand.Reader, key, in.Data)
	return &api.SignDataResponse{Signature: signature, KeyFingerprint: public.Fingerprint}, err
}
