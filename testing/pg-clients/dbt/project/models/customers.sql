{{ config(materialized='table', indexes=[{'columns': ['customer'], 'unique': true}], grants={'select': ['public']}) }}
select customer, sum(amount) as total from {{ ref('orders') }} group by customer
