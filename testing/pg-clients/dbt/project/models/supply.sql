{{ config(materialized='table') }}
select symbol, sum(amount) as amount from {{ source('ledger', 'balances') }} group by symbol
